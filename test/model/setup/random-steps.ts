/** Generates random operator steps from a seed: setup file edits, member restarts, and changes outside the file. */
import { SeededRng } from "../../../src/base/rng";
import {
  idOf,
  isCopied,
  isRestored,
  kindOf,
  type Model,
  type Objects,
  only,
  type Step,
  type Value,
} from "./model";

const roles = ["web", "ops"];
const grants = ["read a/", "read b/", "write a/", "write b/"];
/**
 * The list is short, so that files and other changes often affect the same object. Repeated names are picked more
 * often.
 */
const names = [
  ["role web", "role ops", "user alice", "user bob", "issuer corp"].flatMap((name) => [name, name]),
  ["user root", "password root", "password alice", "password bob"],
  ["quota a/", "protected a/", "authentication", "schedule", "recipients", "recipients"],
].flat();

export const firstFile: Objects = {
  "role web": ["read a/", "write a/"],
  "role ops": ["read b/"],
  "user root": ["root"],
  "password root": ["p1"],
  "user alice": ["web"],
  "password alice": ["p1"],
  "user bob": ["ops", "root"],
  "password bob": [],
  "issuer corp": ["A:alice", "B:bob"],
  "quota a/": ["100"],
  authentication: ["on"],
  schedule: ["1h"],
  recipients: ["k1"],
};

export interface Limits {
  /** Steps that the cluster under test does not support. A standby's first "follow" is always taken. */
  readonly without?: readonly Step["kind"][];
  /** Never stops a member that the quorum needs. */
  readonly keepsQuorum?: boolean;
}

export class Operator {
  readonly #rng: SeededRng;
  /** Every version of the file. The last is the current one. */
  readonly #files = [firstFile];

  constructor(
    seed: number,
    readonly model: Model,
    readonly limits: Limits = {},
  ) {
    this.#rng = new SeededRng(seed);
  }

  /** The caller takes each step in the model before it asks for the next. */
  *steps(count: number, startsAsStandby: boolean): Generator<Step> {
    if (startsAsStandby) yield this.#follow();
    for (let taken = 0; taken < count;)
      for (const step of this.#choose())
        if (this.#isPossible(step)) {
          taken++;
          yield step;
        }
  }

  #choose(): Step[] {
    const { model } = this;
    const member = this.#rng.below(model.members.length);
    const choices: [weight: number, () => Step[]][] = [
      [6, () => this.#rollOut(this.#edited(this.#files.at(-1)!))],
      [2, () => this.#rollOut(this.#pick(this.#files.slice(-4)))],
      [2, () => [{ kind: "start", member, file: this.#pick([undefined, ...this.#files.slice(-3)]) }]],
      [1, () => [{ kind: "start", member, file: this.#edited(this.#files.at(-1)!) }]],
      [1, () => [{ kind: "wipe", member, file: this.#pick(this.#files.slice(-3)) }]],
      [1, () => [{ kind: "stop", member }]],
      [4, () => [this.#revocation()]],
      [4, () => [this.#change(this.#pick(names))]],
      [2, () => [{ kind: "apply", file: model.agreed ?? firstFile, prune: this.#rng.below(3) > 0 }]],
      [1, () => [{ kind: "apply", file: this.#edited(this.#files.at(-1)!), prune: false }]],
      [1, () => this.#applyThenRollOut(this.#edited(this.#files.at(-1)!))],
      [2, () => [{ kind: "certify", user: this.#pick(["alice", "bob"]) }]],
      [2, () => [{ kind: this.#pick(["backup", "restore"] as const) }]],
      [2, () => [this.#follow()]],
      [2, () => [{ kind: "promote" }]],
    ];
    return this.#pick(choices.flatMap(([weight, choice]) => Array.from({ length: weight }, () => choice)))();
  }

  #isPossible(step: Step): boolean {
    const { members, isStandby, backup, objects } = this.model;
    if (this.limits.without?.includes(step.kind)) return false;
    if (step.kind === "start") return true;
    const running = members.filter(
      ({ isRunning }, index) => isRunning && !("member" in step && step.member === index),
    );
    const hasQuorum = running.length > members.length / 2;
    if (step.kind === "stop")
      return members[step.member]!.isRunning && (hasQuorum || !this.limits.keepsQuorum);
    if (!hasQuorum) return false;
    if (step.kind === "wipe") return true;
    if (step.kind === "follow" || step.kind === "promote") return isStandby;
    if (isStandby) return false;
    if (step.kind === "change") return isValidChange(objects, step.name, step.value);
    if (step.kind === "certify") return `user ${step.user}` in objects;
    if (step.kind === "backup") return "user root" in objects;
    if (step.kind !== "apply") return backup !== undefined;
    return (step.file["issuer corp"] ?? []).every((rule) => hasUserOf({ ...objects, ...step.file }, rule));
  }

  /** Restarts the members in a random order. Some rollouts are abandoned, and some are interrupted by a revocation. */
  #rollOut(file: Objects): Step[] {
    this.#files.push(file);
    const order = this.#shuffled([...this.model.members.keys()]);
    const count = this.#rng.below(3) === 0 ? 1 + this.#rng.below(order.length) : order.length;
    const steps = order.slice(0, count).map((member): Step => ({ kind: "start", member, file }));
    return this.#rng.below(5) === 0 ? steps.toSpliced(1, 0, this.#revocation()) : steps;
  }

  #applyThenRollOut(file: Objects): Step[] {
    return [{ kind: "apply", file, prune: false }, this.#revocation(), ...this.#rollOut(file)];
  }

  #edited(file: Objects): Objects {
    // Simulates `helm upgrade` without the values file.
    if (this.#rng.below(15) === 0) return only(firstFile, (name) => idOf(name) === "root");
    if (this.#rng.below(10) === 0) return firstFile;
    const edited = { ...file };
    for (let edits = 1 + this.#rng.below(3); edits > 0; edits--) {
      const name = this.#pick(names);
      if (this.#rng.below(4) === 0) delete edited[name];
      else edited[name] = this.#nextValue(name, edited[name]);
    }
    return wellFormed(edited);
  }

  #follow(): Step {
    const root = only(firstFile, (name) => idOf(name) === "root");
    const source = { ...root, ...this.#edited(this.#files.at(-1)!), authentication: ["on"] };
    return { kind: "follow", source: only(source, isCopied) };
  }

  #revocation(): Step {
    const { objects } = this.model;
    const name = this.#pick(names.filter((one) => isRestored(one) && one !== "authentication"));
    const value = objects[name] ?? [];
    if (kindOf(name) === "password") return { kind: "change", name, value: ["p0"] };
    if (value.length === 0 || this.#rng.below(4) === 0) return { kind: "change", name, value: undefined };
    return this.#stepThatSets(name, value.toSpliced(this.#rng.below(value.length), 1));
  }

  #change(name: string): Step {
    const isDeleted = ["quota", "protected"].includes(kindOf(name)) && this.#rng.below(2) === 0;
    if (isDeleted) return { kind: "change", name, value: undefined };
    return this.#stepThatSets(name, this.#nextValue(name, this.model.objects[name]));
  }

  /** Objects that `ctl` cannot set are set by applying a partial file. */
  #stepThatSets(name: string, value: Value): Step {
    if (isCopied(name)) return { kind: "change", name, value };
    const schedule = only(this.model.objects, (one) => one === "schedule" && name === "recipients");
    return { kind: "apply", file: { ...schedule, [name]: value }, prune: false };
  }

  #nextValue(name: string, value: Value = []): Value {
    const toggled = (items: Value): Value =>
      [...new Set(value).symmetricDifference(new Set([this.#pick(items)]))].toSorted();
    const choices: Record<string, () => Value> = {
      role: () => toggled(grants),
      user: () => (name === "user root" ? ["root"] : toggled([...roles, "root"])),
      password: () => this.#pick([["p1"], ["p2"], ["p3"], name === "password root" ? ["p0"] : []]),
      issuer: () => this.#nextRules(value),
      quota: () => [this.#pick(["100", "200", "300"])],
      protected: () => [],
      authentication: () => [this.#pick(["on", "off"])],
      schedule: () => [this.#pick(["1h", "2h", "off"])],
      recipients: () =>
        this.#pick([toggled(["k1", "k2", "k3", "k4"]), [this.#pick(["k1", "k2", "k3", "k4"])]]),
    };
    return choices[kindOf(name)]!();
  }

  /** Removes, adds, moves or changes the rule of one group. */
  #nextRules(rules: Value): Value {
    const group = this.#pick(["A", "B", "C"]);
    const others = rules.filter((rule) => rule[0] !== group);
    if (others.length < rules.length && this.#rng.below(2) === 0) return others;
    const rule = `${group}:${this.#pick(["alice", "bob", "root"])}`;
    return others.toSpliced(this.#rng.below(others.length + 1), 0, rule);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#rng.below(items.length)]!;
  }

  #shuffled<Item>(items: readonly Item[]): Item[] {
    return items.reduce<Item[]>(
      (list, item) => list.toSpliced(this.#rng.below(list.length + 1), 0, item),
      [],
    );
  }
}

const hasRole = (objects: Objects, role: string): boolean => role === "root" || `role ${role}` in objects;
const hasUserOf = (objects: Objects, rule: string): boolean => `user ${rule.slice(2)}` in objects;

/** Removes references to objects that the file does not list, and gives each user a password. */
function wellFormed(file: Record<string, Value>): Objects {
  for (const user of ["root", "alice", "bob"]) {
    const held = file[`user ${user}`];
    if (held === undefined) delete file[`password ${user}`];
    else {
      file[`user ${user}`] = held.filter((role) => hasRole(file, role));
      file[`password ${user}`] ??= ["p1"];
    }
  }
  if (file["issuer corp"]) file["issuer corp"] = file["issuer corp"].filter((rule) => hasUserOf(file, rule));
  if (!("user root" in file) && file["authentication"]?.[0] === "on") delete file["authentication"];
  if (!("schedule" in file)) delete file["recipients"];
  return file;
}

/** Whether a cluster accepts the change. */
function isValidChange(objects: Objects, name: string, value: Value | undefined): boolean {
  const isOn = objects["authentication"]![0] === "on";
  if (value === undefined) return name in objects && !(name === "user root" && isOn);
  if (name === "user root") return value.includes("root");
  if (kindOf(name) === "user") return value.every((role) => hasRole(objects, role));
  if (kindOf(name) === "password") return value.length > 0 && objects[name]?.length === 1;
  return name !== "authentication" || "user root" in objects;
}
