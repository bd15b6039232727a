/**
 * Remembers the users, roles and issuers that `--apply-file` has listed, and reports those that outlive their entry.
 * Rules, permissions and a user's roles need no such memory: applying the file replaces them.
 */
import { hash } from "node:crypto";
import { type Condition, failed, notChecked, verified } from "../../base/domain/condition";
import { setupBaselineLevel } from "../../base/feature-level";
import { plural } from "../../base/text/format";
import { shellQuoted } from "../../base/text/shell-words";
import { rootName } from "../../state/auth/auth-table";
import { droppedMax, grantedAccessKind, grantedAccessName } from "../../state/setup";
import type { StateMachine } from "../../state/state-machine";
import { objectText } from "./diff";
import type { Plan, SetupObject } from "./section";
import type { Setup } from "./setup";
import { isCopied } from "./standby";

type State = Pick<StateMachine, "auth" | "featureLevel" | "namedRecords" | "standby">;
type Granted = Required<SetupObject>;

const conditionName = "setup-access";
const shownMax = 10;

/** Names are stored as short hashes, because a record has a size limit. */
const idOf = ({ kind, name }: Granted): string => hash("sha256", `${kind} ${name}`, "base64").slice(0, 8);
const namesOf = (list: readonly { readonly name: string }[] = []) => list.map(({ name }) => name);
const recordOf = ({ namedRecords }: State) => namedRecords.get(grantedAccessKind, grantedAccessName)?.value;

/** Leaves out the user and the role root, which are never pruned. */
function objectsOf(names: Record<"issuer" | "user" | "role", readonly string[]>): Granted[] {
  return Object.entries(names).flatMap(([kind, list]) =>
    list.filter((name) => kind === "issuer" || name !== rootName).map((name) => ({ kind, name })),
  );
}

function idsIn({ issuers, users, roles }: Setup): string[] {
  return objectsOf({ issuer: namesOf(issuers), user: namesOf(users), role: namesOf(roles) }).map(idOf);
}

function existing({ auth }: State, ids: readonly string[]): Granted[] {
  if (ids.length === 0) return [];
  const wanted = new Set(ids);
  const all = objectsOf({ issuer: namesOf(auth.issuers), user: auth.userNames(), role: auth.roleNames() });
  return all.filter((one) => wanted.has(idOf(one)));
}

/** Also forgets what was deleted, so that its name can be used again. */
function planRecord(plan: Plan, listed: readonly string[], kept: readonly string[] = []): void {
  const { state } = plan.member;
  const before = recordOf(state);
  const granted = new Set([...(before?.listed ?? []), ...(before?.dropped ?? [])]);
  const unlisted = [...granted.difference(new Set([...listed, ...kept]))];
  const after = { listed, dropped: existing(state, unlisted).slice(0, droppedMax).map(idOf) };
  if (state.featureLevel >= setupBaselineLevel && !Bun.deepEquals(before, after))
    plan.record(grantedAccessKind, grantedAccessName, after);
}

/** Records `setup` as the current setup file. */
export function planGranted(setup: Setup, plan: Plan): void {
  planRecord(plan, idsIn(setup));
}

/** Whether the cluster has a user, role or issuer that the version in effect lists, and `setup` does not. */
export function wouldDropAccess(setup: Setup, state: State): boolean {
  const dropped = new Set(recordOf(state)?.listed).difference(new Set(idsIn(setup)));
  return existing(state, [...dropped]).length > 0;
}

/** Objects listed in `keelson apply` are no longer reported, even if the setup file has dropped them. */
export function planKept(setup: Setup, plan: Plan, hasFile: boolean): void {
  const record = recordOf(plan.member.state);
  if (record === undefined) return;
  const kept = new Set(idsIn(setup));
  planRecord(plan, hasFile ? record.listed : record.listed.filter((id) => !kept.has(id)), [...kept]);
}

export class GrantedAccess {
  #cache: { readonly of: string; readonly left: readonly Granted[] } | undefined;

  /** On a member without a setup file, everything that an earlier file granted is left over. */
  hasFile = false;

  constructor(private readonly state: State) {}

  get #left(): readonly Granted[] {
    const { state } = this;
    const of = `${this.hasFile} ${state.auth.revision} ${state.namedRecords.versionOf(grantedAccessKind, grantedAccessName)}`;
    if (this.#cache?.of !== of) {
      const { listed = [], dropped = [] } = recordOf(state) ?? {};
      this.#cache = { of, left: existing(state, this.hasFile ? dropped : [...listed, ...dropped]) };
    }
    return this.#cache.left;
  }

  /** Whether the record is missing after an upgrade, or names something that was deleted. */
  get needsUpdate(): boolean {
    return (
      this.state.featureLevel >= setupBaselineLevel &&
      recordOf(this.state)?.dropped.length !== this.#left.length
    );
  }

  planUpdate(applied: Setup, plan: Plan): void {
    planRecord(plan, recordOf(this.state)?.listed ?? idsIn(applied));
  }

  condition(): Condition | undefined {
    const { state, hasFile } = this;
    if (!hasFile && this.#left.length === 0) return undefined;
    if (recordOf(state) === undefined)
      return notChecked(
        conditionName,
        `Access is tracked once the setup file is applied at feature level ${setupBaselineLevel}.`,
      );
    const left = this.#left;
    if (left.length === 0)
      return verified(conditionName, "No access remains that was removed from the setup file.");
    const text = hasFile
      ? "Access that was removed from the setup file is still in effect"
      : "--apply-file is not set, but access that a setup file granted is still in effect";
    const counts = [...Map.groupBy(left, ({ kind }) => kind)].map(([kind, { length }]) =>
      plural(length, kind),
    );
    const shown = left.slice(0, shownMax);
    const more = left.length > shownMax ? ` and ${left.length - shownMax} more` : "";
    const keepsIssuers = state.auth.issuers.length > left.filter(({ kind }) => kind === "issuer").length;
    const commands = shown.map(
      (one) => deleteCommand(one, keepsIssuers) + (isCopied(one, state, {}) ? " (on the source)" : ""),
    );
    return {
      ...failed(conditionName, `${text}: ${counts.join(", ")}.`),
      // The file may have been meant only for the first start, or only for another member.
      ...(!hasFile && { advisory: true }),
      forRoot: {
        text: `${text}: ${shown.map(objectText).join(", ")}${more}.`,
        remedy: `To remove it, run: ${[...new Set(commands)].join("; ")}`,
      },
    };
  }
}

function deleteCommand({ kind, name }: Granted, keepsIssuers: boolean): string {
  if (kind !== "issuer")
    return `keelson ctl ${kind} delete ${name.startsWith("-") ? "-- " : ""}${shellQuoted(name)}`;
  // Pruning with the whole file would also delete the users and roles that were created in other ways.
  return keepsIssuers
    ? 'keelson apply --prune -f FILE, where FILE has only the "issuers" to keep'
    : "echo 'issuers: []' | keelson apply --prune -f -";
}
