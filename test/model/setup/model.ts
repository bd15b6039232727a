/** A model of the three rules of `--apply-file` (`src/service/setup/README.md`). It shares no code with Keelson. */

/**
 * A file, or the state of a cluster. For example:
 *
 *     "role web": ["read a/", "write a/"]    "issuer corp": ["A:alice", "B:bob"]    authentication: ["on"]
 *     "user alice": ["web"]                  "quota a/": ["100"]                    schedule: ["1h"]
 *     "password alice": ["p1"]               "protected a/": []                     recipients: ["k1"]
 *
 * Only an issuer's items (GROUP:USER) have an order; the others are sorted. In a cluster's state, a password is
 * followed by its salt.
 */
export type Objects = Readonly<Record<string, Value>>;
export type Value = readonly string[];

export type Step =
  /** Starts or restarts a member. "wipe" first deletes its data. */
  | { readonly kind: "start" | "wipe"; readonly member: number; readonly file: Objects | undefined }
  | { readonly kind: "stop"; readonly member: number }
  /** Sets or deletes one object with a command such as `ctl`. A new user gets the password "p0". */
  | { readonly kind: "change"; readonly name: string; readonly value: Value | undefined }
  | { readonly kind: "apply"; readonly file: Objects; readonly prune: boolean }
  | { readonly kind: "certify"; readonly user: string }
  /** Copies the users and roles of a source that has authentication enabled. Turns a new cluster into a standby. */
  | { readonly kind: "follow"; readonly source: Objects }
  /** "restore" restores the last "backup" with its users. */
  | { readonly kind: "backup" | "restore" | "promote" };

/** A deliberate bug in the model, used to show that the properties detect it. */
export type Flaw =
  | "one member suffices"
  | "the agreed file is applied again"
  | "no rule 2"
  | "no rule 2 within a changed object"
  | "no rule 3"
  | "keelson apply leaves no trace"
  | "a password is part of its user"
  | "a removed issuer rule is deleted"
  | "omitted settings are removed"
  | "a replaced recipient returns"
  | "a removal revokes certificates"
  | "a standby sets users";

export const kindOf = (name: string): string => name.split(" ")[0]!;
export const idOf = (name: string): string => name.split(" ")[1]!;
export const isSame = (one: unknown, other: unknown): boolean => Bun.deepEquals(one, other);
const copiedKinds = ["role", "user", "password", "authentication"];
/** Whether a standby copies this object from its source. */
export const isCopied = (name: string): boolean => copiedKinds.includes(kindOf(name));
/** Whether a restore that includes users replaces this object. */
export const isRestored = (name: string): boolean => isCopied(name) || kindOf(name) === "issuer";
export const only = (objects: Objects, test: (name: string) => boolean): Objects =>
  Object.fromEntries(Object.entries(objects).filter(([name]) => test(name)));

const defaults: Objects = { authentication: ["off"], schedule: ["off"], recipients: [] };
const isPermanent = (name: string): boolean => name in defaults || idOf(name) === "root";
const unsalted = (name: string, value: Value | undefined): Value | undefined =>
  kindOf(name) === "password" ? value?.slice(0, 1) : value;

/**
 * An issuer rule is identified by its group and a permission by its prefix, even if the user or access has changed
 * since.
 */
function isRemovedItem(name: string, item: string, previous: Value, listed: Value): boolean {
  if (listed.includes(item)) return false;
  const dropped = previous.filter((one) => !listed.includes(one));
  if (kindOf(name) === "issuer") return dropped.some((rule) => rule[0] === item[0]);
  const hasPrefix = (grants: Value): boolean => grants.some((grant) => idOf(grant) === idOf(item));
  return dropped.includes(item) || (kindOf(name) === "role" && hasPrefix(previous) && !hasPrefix(listed));
}

export class Model {
  readonly members: { file: Objects | undefined; isRunning: boolean }[];
  /** The users with a valid certificate. A certificate grants no access while its user does not exist. */
  readonly certified = new Set<string>();
  isStandby = false;
  /**
   * Whether a member has just found that a stored password equals the one in the agreed file, but has a different
   * salt.
   */
  hasRecordedSalt = false;
  backup: Objects | undefined;
  /** The file that a majority last agreed on. */
  agreed: Objects | undefined;
  /** The agreed file's values with password salts, plus the last listed values of the permanent objects. */
  #previous: Record<string, Value> = { ...defaults };
  /** The objects that `keelson apply` has changed since the agreed file took effect. */
  readonly #overridden = new Set<string>();
  #stored: Record<string, Value> = { ...defaults };
  readonly #replacedRecipients = new Set<string>();
  #salts = 0;

  constructor(
    size: number,
    readonly flaw?: Flaw,
  ) {
    this.members = Array.from({ length: size }, () => ({ file: undefined, isRunning: true }));
  }

  get objects(): Objects {
    return Object.fromEntries(Object.keys(this.#stored).map((name) => [name, this.#valueOf(name)!]));
  }

  /** The objects that the status reports as different from the agreed file. */
  get differing(): string[] {
    const file = this.agreed ?? {};
    return Object.keys(file)
      .filter((name) => !this.#isCopied(name) && !isSame(this.#valueOf(name), file[name]))
      .toSorted();
  }

  take(step: Step): void {
    this.#take(step);
    const isAgreed = this.members.some(
      ({ file, isRunning }) => isRunning && file && isSame(file, this.agreed),
    );
    this.hasRecordedSalt = isAgreed && this.#recordSalts(this.agreed!);
  }

  #take(step: Step): void {
    switch (step.kind) {
      case "start":
      case "wipe":
        this.members[step.member] = { file: step.file, isRunning: true };
        return this.#vote();
      case "stop":
        this.members[step.member]!.isRunning = false;
        return;
      case "change":
        return this.#change(step.name, step.value);
      case "apply":
        return this.#apply(step.file, step.prune);
      case "certify":
        return void this.certified.add(step.user);
      case "backup":
        this.backup = only(this.#stored, isRestored);
        return;
      case "restore":
        this.#stored = { ...only(this.#stored, (name) => !isRestored(name)), ...this.backup };
        return this.certified.clear();
      case "follow":
        this.isStandby = true;
        this.#stored = only(this.#stored, (name) => !isCopied(name));
        return this.#setAll(step.source);
      case "promote":
        this.isStandby = false;
    }
  }

  /** Rule 1: a file takes effect when a majority runs with it. */
  #vote(): void {
    const files = this.members.flatMap(({ file, isRunning }) => (isRunning && file ? [file] : []));
    const needed = this.flaw === "one member suffices" ? 1 : Math.floor(this.members.length / 2) + 1;
    const file = files.find((one) => files.filter((other) => isSame(one, other)).length >= needed);
    if (file === undefined) return;
    if (this.flaw === "the agreed file is applied again" && isSame(file, this.agreed))
      this.agreed = undefined;
    if (!isSame(file, this.agreed)) this.#takeEffect(file);
  }

  #takeEffect(file: Objects): void {
    const isOwn = (name: string): boolean => !this.#isCopied(name) || this.flaw === "a standby sets users";
    const listed = Object.keys(file).filter(isOwn);
    const matching = listed.filter((name) => this.#matchesPrevious(name));
    for (const name of Object.keys(this.#previous).filter(isOwn))
      if (!matching.includes(name)) this.#removeUnlisted(name, file[name]);
    // Enabling authentication requires root, so recreate root even if it was deleted outside the file.
    if (
      matching.includes("authentication") &&
      file["authentication"]![0] === "on" &&
      !("user root" in this.#stored)
    )
      matching.push("user root", "password root");
    const acceptable = only(file, (name) => this.#maySet(name, file[name]!));
    this.#setAll(only(acceptable, (name) => matching.includes(name)));
    this.agreed = file;
    this.#overridden.clear();
    this.#previous = { ...only(this.#previous, isPermanent), ...acceptable };
    this.#recordSalts(file);
  }

  /** Rule 2: what the previous file listed and the new file omits is removed. */
  #removeUnlisted(name: string, listed: Value | undefined): void {
    const [previous, stored] = [this.#previous[name]!, this.#stored[name]];
    if (stored === undefined || this.flaw === "no rule 2") return;
    if (listed === undefined) {
      if (!isPermanent(name)) this.#delete(name);
      else if (this.flaw === "omitted settings are removed") this.#stored[name] = defaults[name] ?? stored;
      if (this.flaw === "a removal revokes certificates") this.certified.delete(idOf(name));
      return;
    }
    if (!["role", "user", "issuer"].includes(kindOf(name))) return;
    if (this.flaw === "no rule 2 within a changed object") return;
    const isRemoved = (item: string): boolean => isRemovedItem(name, item, previous, listed);
    const rest = stored.filter((item) => !isRemoved(item));
    const keepsPlaces = kindOf(name) === "issuer" && this.flaw !== "a removed issuer rule is deleted";
    this.#stored[name] = keepsPlaces ? stored.map((rule) => (isRemoved(rule) ? `${rule[0]}:` : rule)) : rest;
  }

  /** Rule 3: an object that no longer matches the previous file is left unchanged. */
  #matchesPrevious(name: string): boolean {
    if (this.agreed === undefined || this.flaw === "no rule 3") return true;
    const isPartOfUser = this.flaw === "a password is part of its user" && kindOf(name) === "password";
    const compared = isPartOfUser ? `user ${idOf(name)}` : name;
    return !this.#overridden.has(compared) && this.#isPrevious(compared, this.#stored[compared]);
  }

  #isPrevious(name: string, value: Value | undefined): boolean {
    // The agreed file may omit the object, or list recipients that were not set.
    const listed = this.agreed?.[name] ?? defaults[name];
    const hasOtherListed = this.agreed?.[name] === undefined || name === "recipients";
    return isSame(value, this.#previous[name]) || (hasOtherListed && isSame(value, listed));
  }

  #maySet(name: string, value: Value): boolean {
    if (name !== "recipients" || this.flaw === "a replaced recipient returns") return true;
    if (this.#stored[name]!.length === 0) return true;
    const added = value.filter((key) => !this.#stored[name]!.includes(key));
    return value.length > 0 && !added.some((key) => this.#replacedRecipients.has(key));
  }

  #apply(file: Objects, prune: boolean): void {
    for (const name of Object.keys(file))
      if (kindOf(name) === "user" && !(name in this.#stored)) this.certified.delete(idOf(name));
    for (const name of Object.keys(this.#stored))
      if (prune && !(name in file) && !isPermanent(name)) this.#change(name, undefined);
    this.#setAll(file);
    if (this.flaw !== "keelson apply leaves no trace")
      for (const [name, value] of Object.entries(file))
        if (kindOf(name) === "password" || this.#isPrevious(name, value)) this.#overridden.delete(name);
        else this.#overridden.add(name);
    for (const [name, off] of Object.entries(defaults))
      if (this.agreed?.[name] === undefined && isSame(file[name], off)) this.#previous[name] = off;
    this.#recordSalts(file);
  }

  #change(name: string, value: Value | undefined): void {
    const isNewUser = kindOf(name) === "user" && !(name in this.#stored);
    if (kindOf(name) === "user" && (isNewUser || value === undefined)) this.certified.delete(idOf(name));
    if (value === undefined) return this.#delete(name);
    this.#set(name, value);
    if (isNewUser) this.#set(`password ${idOf(name)}`, ["p0"]);
  }

  /** A password that the cluster already has keeps its salt. */
  #setAll(objects: Objects): void {
    const rank = (name: string): number => copiedKinds.indexOf(kindOf(name));
    for (const name of Object.keys(objects).toSorted((one, other) => rank(one) - rank(other)))
      if (!isSame(this.#valueOf(name), objects[name])) this.#set(name, objects[name]!);
  }

  /** Skips the password of a user that does not exist, and references to roles that do not exist. */
  #set(name: string, value: Value): void {
    const stored = this.#stored;
    if (name === "recipients")
      for (const key of stored[name]!) if (!value.includes(key)) this.#replacedRecipients.add(key);
    if (kindOf(name) === "password") {
      if (`user ${idOf(name)}` in stored) stored[name] = value.flatMap((text) => [text, `${++this.#salts}`]);
    } else if (kindOf(name) === "user")
      stored[name] = value.filter((role) => role === "root" || `role ${role}` in stored);
    else stored[name] = value;
  }

  #delete(name: string): void {
    delete this.#stored[name];
    if (kindOf(name) === "user") delete this.#stored[`password ${idOf(name)}`];
    if (kindOf(name) !== "role") return;
    for (const [user, roles] of Object.entries(this.#stored))
      if (kindOf(user) === "user") this.#stored[user] = roles.filter((role) => role !== idOf(name));
  }

  /**
   * Records the new salt of each password in `known` that was set again to the same value. Hashes with different salts
   * can only be compared by someone who knows the password. Returns whether any salt was recorded.
   */
  #recordSalts(known: Objects): boolean {
    const isKnown = (value: Value | undefined, name: string): boolean =>
      isSame(unsalted(name, value), known[name]);
    const names = Object.keys(known).filter((name) => {
      const [stored, previous] = [this.#stored[name], this.#previous[name]];
      return isKnown(stored, name) && isKnown(previous, name) && !isSame(stored, previous);
    });
    for (const name of names) this.#previous[name] = this.#stored[name]!;
    return names.length > 0;
  }

  #valueOf(name: string): Value | undefined {
    return unsalted(name, this.#stored[name]);
  }

  #isCopied(name: string): boolean {
    return this.isStandby && isCopied(name);
  }
}
