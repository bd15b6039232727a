/**
 * Reports the objects that outlive their entry in the setup file: release 0.8.0 and earlier did not delete them, a
 * standby copies them, or a restore with users has brought them back. Also reports a member that has lost
 * `--apply-file`.
 */
import { hash } from "node:crypto";
import { type Condition, failed, notChecked, verified } from "../../../base/domain/condition";
import { plural } from "../../../base/text/format";
import { shellQuoted } from "../../../base/text/shell-words";
import { rootName } from "../../../state/auth/auth-table";
import { droppedMax, grantedAccessKind, grantedAccessName, listedMax } from "../../../state/setup";
import { objectText } from "../diff";
import type { Plan, SetupObject } from "../section";
import { storedPrefixes } from "../sections/protected-prefixes";
import { listedQuotas, storedQuotas } from "../sections/quotas";
import type { Setup } from "../setup";
import { isCopied } from "../standby";
import type { State } from "./objects";
import type { SetupFile } from "./sources";

type Granted = Required<SetupObject>;

const conditionName = "setup-access";
const shownMax = 10;

/** Names are stored as short hashes, because a record has a size limit. */
const idOf = ({ kind, name }: Granted): string => hash("sha256", `${kind} ${name}`, "base64").slice(0, 8);
const namesOf = (list: readonly { readonly name: string }[] = []) => list.map(({ name }) => name);
const recordOf = ({ namedRecords }: State) => namedRecords.get(grantedAccessKind, grantedAccessName)?.value;
const grantsAccess = ({ kind }: Granted): boolean => ["issuer", "user", "role"].includes(kind);

/** Leaves out the user and the role root, which are never pruned. */
function objectsOf(names: Record<"issuer" | "user" | "role", readonly string[]>): Granted[] {
  return Object.entries(names).flatMap(([kind, list]) =>
    list.filter((name) => kind === "issuer" || name !== rootName).map((name) => ({ kind, name })),
  );
}

/** Access comes first, so that the limits of the record cut off only quotas. */
function idsIn({ issuers, users, roles, protectedPrefixes = [], quotas = [] }: SetupFile): string[] {
  return [
    ...objectsOf({ issuer: namesOf(issuers), user: namesOf(users), role: namesOf(roles) }),
    ...protectedPrefixes.map((name) => ({ kind: "protectedPrefix", name })),
    ...listedQuotas(quotas),
  ].map(idOf);
}

function existing(state: State, ids: readonly string[]): Granted[] {
  if (ids.length === 0) return [];
  const { auth } = state;
  const wanted = new Set(ids);
  return [
    ...objectsOf({ issuer: namesOf(auth.issuers), user: auth.userNames(), role: auth.roleNames() }),
    ...storedPrefixes(state),
    ...storedQuotas(state),
  ].filter((one) => wanted.has(idOf(one)));
}

/** Also forgets what was deleted, so that its name can be used again. */
function planRecord(plan: Plan, listed: readonly string[], kept: readonly string[] = []): void {
  const { state } = plan.member;
  const before = recordOf(state);
  const granted = new Set([...(before?.listed ?? []), ...(before?.dropped ?? [])]);
  const unlisted = [...granted.difference(new Set([...listed, ...kept]))];
  const after = {
    listed: listed.slice(0, listedMax),
    dropped: existing(state, unlisted).slice(0, droppedMax).map(idOf),
  };
  if (!Bun.deepEquals(before, after)) plan.record(grantedAccessKind, grantedAccessName, after);
}

/** Records what the file in effect lists. Call this after its changes are planned. */
export function planListed(file: SetupFile, plan: Plan): void {
  const deleted = plan.changes.filter(({ action }) => action === "delete") as Granted[];
  planRecord(plan, idsIn(file), deleted.map(idOf));
}

/** Objects listed in `keelson apply` are no longer reported, even if the setup file has dropped them. */
export function planKept(setup: Setup, plan: Plan, hasFile: boolean): void {
  const record = recordOf(plan.member.state);
  if (record === undefined) return;
  const kept = new Set(idsIn(setup));
  planRecord(plan, hasFile ? record.listed : record.listed.filter((id) => !kept.has(id)), [...kept]);
}

interface Found {
  /** What the file has stopped listing. */
  readonly dropped: readonly Granted[];
  /** On a member without a setup file: the access that the file still lists. */
  readonly unmanaged: readonly Granted[];
}

export class Leftovers {
  #cache: { readonly of: string; readonly left: Found } | undefined;

  /** Whether this member runs with `--apply-file`. That says nothing about the others. */
  hasFile = false;

  constructor(private readonly state: State) {}

  get #left(): Found {
    const { state, hasFile } = this;
    const of = `${hasFile} ${state.auth.revision} ${state.namedRecords.version}`;
    if (this.#cache?.of !== of) {
      const { listed = [], dropped = [] } = recordOf(state) ?? {};
      const unmanaged = hasFile ? [] : existing(state, listed).filter(grantsAccess);
      this.#cache = { of, left: { dropped: existing(state, dropped), unmanaged } };
    }
    return this.#cache.left;
  }

  condition(): Condition | undefined {
    const { dropped, unmanaged } = this.#left;
    if (dropped.some(grantsAccess)) return this.#droppedCondition(dropped);
    if (unmanaged.length > 0) return flagNotSet(unmanaged);
    if (!this.hasFile) return undefined;
    if (dropped.length > 0) return this.#droppedCondition(dropped);
    if (recordOf(this.state) === undefined)
      return notChecked(conditionName, "Access is tracked once the setup file is applied.");
    return verified(conditionName, "No access remains that was removed from the setup file.");
  }

  #droppedCondition(dropped: readonly Granted[]): Condition {
    const { state, hasFile } = this;
    const hasAccess = dropped.some(grantsAccess);
    const text = hasAccess
      ? "Access that was removed from the setup file is still in effect"
      : "Settings that were removed from the setup file are still in effect";
    const keepsIssuers = state.auth.issuers.length > dropped.filter(({ kind }) => kind === "issuer").length;
    const commands = dropped
      .slice(0, shownMax)
      .map((one) => deleteCommand(one, keepsIssuers) + (isCopied(one, state, {}) ? " (on the source)" : ""));
    const remedy = `To remove ${hasAccess ? "it" : "them"}, run: ${[...new Set(commands)].join("; ")}`;
    // Without the flag, the file may have been meant only for the first start.
    const isWarning = !hasAccess || !hasFile;
    return { ...listing(text, dropped, remedy), ...(isWarning && { advisory: true }) };
  }
}

/** Advises no deletion, because the file lists this access, and the other members may still run with it. */
function flagNotSet(objects: readonly Granted[]): Condition {
  const text = "--apply-file is not set, but access that a setup file granted is still in effect";
  const remedy =
    "Restart this member with --apply-file. If no member uses that flag any more, run keelson apply with the file " +
    "to keep this access without a warning. Use --dry-run first.";
  return { ...listing(text, objects, remedy), remedy, advisory: true };
}

/** Only root sees the names and `remedy`. */
function listing(text: string, objects: readonly Granted[], remedy: string): Condition {
  const counts = [...Map.groupBy(objects, ({ kind }) => objectText({ kind }))].map(([noun, { length }]) =>
    plural(length, noun, noun.endsWith("x") ? `${noun}es` : `${noun}s`),
  );
  const names = objects.slice(0, shownMax).map(objectText).join(", ");
  const more = objects.length > shownMax ? ` and ${objects.length - shownMax} more` : "";
  return {
    ...failed(conditionName, `${text}: ${counts.join(", ")}.`),
    forRoot: { text: `${text}: ${names}${more}.`, remedy },
  };
}

function deleteCommand({ kind, name }: Granted, keepsIssuers: boolean): string {
  const argument = `${name.startsWith("-") ? "-- " : ""}${shellQuoted(name)}`;
  switch (kind) {
    case "prefixQuota":
      return `keelson quota remove --prefix=${shellQuoted(name)}`;
    case "userQuota":
      return `keelson quota remove --for-user=${shellQuoted(name)}`;
    case "protectedPrefix":
      return `keelson protect remove ${argument}`;
    case "issuer":
      // Pruning with the whole file would also delete the users and roles that were created in other ways.
      return keepsIssuers
        ? 'keelson apply --prune -f FILE, where FILE has only the "issuers" to keep'
        : "echo 'issuers: []' | keelson apply --prune -f -";
    default:
      return `keelson ctl ${kind} delete ${argument}`;
  }
}
