/**
 * Checks a history using only what clients and operators can observe, independently of how the rules are implemented.
 */
import { factsOf, type Route, routesOf } from "./access";
import { idOf, isCopied, isSame, kindOf, type Objects, only, type Step } from "./model";

export interface Observed {
  readonly objects: Objects;
  readonly certified: ReadonlySet<string>;
  /** The objects that the status reports as different from the file. */
  readonly differing: readonly string[];
}

/** The effect of starting, stopping or wiping a member. */
interface Edit {
  readonly before: Observed;
  readonly after: Observed;
  /** The file that a majority last ran with, before and after the step. Empty until a majority has run with a file. */
  readonly previous: Objects;
  readonly file: Objects;
}

interface Restart extends Edit {
  readonly isStandby: boolean;
  /** New access that does not depend on anything that the edit added to the file. */
  readonly ungranted: string[];
  /** All access that has ever been lost. */
  readonly revoked: ReadonlySet<string>;
  readonly formerRecipients: ReadonlySet<string>;
  /** The certificates that should be valid. Undefined if anything other than a setup file has changed the cluster. */
  readonly undisturbed: ReadonlySet<string> | undefined;
}

const knownRoutes = new WeakMap<Observed, Route[]>();
const routes = (one: Observed): Route[] =>
  knownRoutes.getOrInsertComputed(one, () => routesOf(one.objects, one.certified));
const accessOf = (all: readonly Route[]): Set<string> => new Set(all.map(({ access }) => access));
const changed = (one: Objects, other: Objects): string[] =>
  Object.keys({ ...one, ...other }).filter((name) => !isSame(one[name], other[name]));
const isOfRoot = (name: string): boolean => /^(user|password) root/.test(name);

/**
 * `applied` contains the values that `keelson apply` has set since the previous file. Rolling them out is not a new
 * grant.
 */
function ungrantedBy({ previous, file, before, after }: Edit, applied: Objects): string[] {
  const added = factsOf(file).difference(factsOf(previous)).difference(factsOf(applied));
  // Enabling authentication requires root, so that edit may also create root.
  if (added.has("authentication: on") && !("user root" in before.objects)) added.add("user root");
  const granted = routes(after).filter(({ facts }) => facts.some((fact) => added.has(fact)));
  return [...accessOf(routes(after)).difference(accessOf([...routes(before), ...granted]))];
}

/** Each property is a function that returns its violations. */
const properties = {
  "a minority's file changes nothing": ({ before, after, previous, file }) =>
    isSame(previous, file) ? changed(before.objects, after.objects) : [],

  "a revocation is undone only by an edit that grants it anew": ({ ungranted, revoked }) =>
    ungranted.filter((access) => revoked.has(access)),

  "a file grants nothing but what its edit adds": ({ ungranted }) => ungranted,

  "what a file removes is gone": ({ after, previous, file, isStandby }) => {
    const removed = factsOf(previous).difference(factsOf(file)).intersection(factsOf(after.objects));
    const isRemovable = (fact: string): boolean =>
      /^(user|role|issuer) |^(quota|protected) [^:]*$/.test(fact) && !isOfRoot(fact);
    return [...removed].filter((fact) => isRemovable(fact) && !(isStandby && isCopied(fact)));
  },

  "a file touches nothing that neither it nor the previous file lists": ({ before, after, previous, file }) =>
    changed(before.objects, after.objects).filter((name) => {
      const lostRole =
        kindOf(name) === "user" && before.objects[name]?.some((role) => `role ${role}` in previous);
      return !(name in previous || name in file || lostRole);
    }),

  "an omission keeps root, authentication and backups": ({ before, after, file }) =>
    changed(before.objects, after.objects).filter(
      (name) => !(name in file) && (idOf(name) === undefined || isOfRoot(name)),
    ),

  "encryption stays on, and no replaced recipient returns": ({ before, after, formerRecipients }) => {
    const [had, has] = [before.objects["recipients"]!, after.objects["recipients"]!];
    // Even a leaked key is better than no encryption.
    if (had.length === 0) return [];
    if (has.length === 0) return ["no recipients"];
    return has.filter((key) => !had.includes(key) && formerRecipients.has(key));
  },

  "on a standby, a file changes no users or roles": ({ before, after, isStandby }) =>
    isStandby ? changed(before.objects, after.objects).filter(isCopied) : [],

  "without other changes, edits and rollbacks give exactly the file's access": ({
    after,
    file,
    undisturbed,
  }) => {
    if (undisturbed === undefined) return [];
    const kept = only(after.objects, (name) => isOfRoot(name) || name === "authentication");
    const wanted = accessOf(routesOf({ ...kept, ...file }, undisturbed));
    const unequal = after.differing.filter((name) => name !== "recipients");
    return [...unequal, ...wanted.symmetricDifference(accessOf(routes(after)))];
  },
} satisfies Record<string, (restart: Restart) => string[]>;

const statusProperty = "the cluster equals the file, or the status names each difference";
export type Property = keyof typeof properties | typeof statusProperty;

export class Judge {
  /** The first violation of each property. */
  readonly violations = new Map<Property, string>();
  /** The file of each running member. */
  readonly #running: (Objects | undefined)[];
  readonly #revoked = new Set<string>();
  readonly #formerRecipients = new Set<string>();
  #file: Objects = {};
  #applied: Objects = {};
  #isStandby = false;
  #undisturbed: Set<string> | undefined = new Set();
  #last: Observed;

  constructor(size: number, first: Observed) {
    this.#running = Array.from({ length: size });
    this.#last = first;
  }

  see(step: Step, observed: Observed): void {
    const before = this.#last;
    const after = isSame(before, observed) ? before : observed;
    this.#last = after;
    if ("member" in step) this.#seeRestart(step, before, after);
    else this.#seeOperator(step, after);
    if (this.#running.every((file) => isSame(file, this.#file))) {
      const listed = changed(this.#file, after.objects).filter((name) => name in this.#file);
      const own = listed.filter((name) => !(this.#isStandby && isCopied(name)));
      this.#note(statusProperty, [...new Set(own).symmetricDifference(new Set(after.differing))]);
    }
    for (const key of after.objects["recipients"]!) this.#formerRecipients.add(key);
    if (before === after) return;
    for (const access of accessOf(routes(before)).difference(accessOf(routes(after))))
      this.#revoked.add(access);
  }

  #seeRestart(step: Extract<Step, { member: number }>, before: Observed, after: Observed): void {
    const [running, previous] = [this.#running, this.#file];
    running[step.member] = "file" in step ? step.file : undefined;
    const isOfMajority = (file: Objects | undefined): boolean =>
      file !== undefined && running.filter((other) => isSame(file, other)).length > running.length / 2;
    this.#file = running.find(isOfMajority) ?? previous;
    if (isSame(previous, this.#file) && before === after) return;
    const edit = { before, after, previous, file: this.#file };
    const restart: Restart = {
      ...edit,
      isStandby: this.#isStandby,
      ungranted: ungrantedBy(edit, this.#applied),
      revoked: this.#revoked,
      formerRecipients: this.#formerRecipients,
      undisturbed: this.#undisturbed,
    };
    for (const [name, check] of Object.entries(properties)) this.#note(name as Property, check(restart));
    if (!isSame(previous, this.#file)) this.#applied = {};
  }

  #seeOperator(step: Step, after: Observed): void {
    if (step.kind === "follow" || step.kind === "promote") this.#isStandby = step.kind === "follow";
    // Ignore an apply before the first file, which sets everything. Also ignore passwords, because setting one back to
    // the agreed value is not a revocation.
    if (step.kind === "apply" && !isSame(this.#file, {}))
      this.#applied = { ...this.#applied, ...only(step.file, (name) => kindOf(name) !== "password") };
    if (step.kind === "certify") this.#undisturbed?.add(step.user);
    else if (step.kind !== "backup") {
      // Applying the file with --prune reverts all earlier changes, except those to objects that the file omits.
      const names = ["user root", "authentication", "schedule", ...Object.keys(this.#applied)];
      const isComplete = names.every((name) => name in this.#file || name === "recipients");
      const isReset = step.kind === "apply" && step.prune && isComplete && isSame(step.file, this.#file);
      this.#undisturbed = isReset ? new Set(after.certified) : undefined;
    }
  }

  #note(property: Property, found: readonly string[]): void {
    if (found.length > 0 && !this.violations.has(property)) this.violations.set(property, found.join("; "));
  }
}
