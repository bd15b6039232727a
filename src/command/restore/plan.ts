/** Compares an opened preview with the store, and describes what a restore would change. */
import { countOf, plural } from "../../base/text/format";
import type { ForecastJson, PreviewJson, PreviewKeysJson } from "../../rest/operations/restore";
import { keptLocksText, lostSafeguardsText, undoScopeText } from "../../service/restore/wording";
import { destinationTimeoutMs, factLines, withQuery } from "../backup/common";
import { plainScreen, table } from "../framework/screen";
import type { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody, keepFailure, sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import type { Opening } from "./open-preview";
import { newerKeysLines, type Scope, scopeText } from "./scope";

type Counts = PreviewKeysJson["counts"];
type Row = PreviewKeysJson["rows"][number];

export interface Plan {
  readonly preview: PreviewJson;
  /** The time, revision or moment that the user specified. */
  readonly point: string | undefined;
  /** "replace" swaps the whole store atomically. "keys" writes the keys that differ. */
  readonly mode: "replace" | "keys";
  readonly scope: Scope;
  readonly isUndo: boolean;
  readonly deletesAdded: boolean;
  readonly withUsers: boolean;
  /** The store's revision at the comparison. */
  readonly revision: string;
  readonly counts: Counts;
  /** The first keys that differ. */
  readonly rows: readonly Row[];
  /** Absent if no key differs. */
  readonly forecast?: ForecastJson;
}

const undeleteHint = [
  "No deleted key is recreated: keys that were deleted at or before the restore point stay deleted.",
  "To undo such a deletion, use keelson undelete.",
];

const noKeys: Counts = { same: 0, changed: 0, deleted: 0, added: 0 };

export async function compare(
  remote: Remote,
  { client, preview }: Opening,
  { kind, name }: Scope,
  rowsMax: number,
): Promise<Pick<Plan, "revision" | "counts" | "rows">> {
  const query = kind === "key" ? { limit: "1" } : { limit: String(rowsMax), differing: "true" };
  const prefix64 = name.toString("base64url") || undefined;
  const path = withQuery(`/previews/${preview.id}/keys`, { ...query, prefix64 });
  const extras = { client, timeoutMinMs: destinationTimeoutMs };
  const { revision, counts, rows } = await getBody(remote, path, extras);
  if (kind === "prefix") return { revision, counts, rows };
  // A key sorts before all other keys that start with it.
  const own = rows.find((row) => name.equals(bytesIn(row, "key")));
  if (own === undefined) return { revision, counts: noKeys, rows: [] };
  return { revision, counts: own.counts, rows: own.counts.same > 0 ? [] : [own] };
}

/** The body of the request that restores the keys. */
export function copyRequestOf({ scope, deletesAdded, revision }: Plan): object {
  return { [`${scope.kind}64`]: scope.name.toString("base64url"), deleteAdded: deletesAdded, revision };
}

export async function withForecast(remote: Remote, { client }: Opening, plan: Plan): Promise<Plan> {
  if (plan.mode === "replace") {
    try {
      return { ...plan, forecast: await getBody(remote, `/previews/${plan.preview.id}/restore`, { client }) };
    } catch (error) {
      // Release 0.8.0 does not support restore forecasts.
      if (keepFailure(error).status === 405) return plan;
      throw error;
    }
  }
  if (changesOf(plan) === 0) return plan;
  const { body } = await sendRequest(remote, {
    method: "POST",
    path: `/previews/${plan.preview.id}/copy`,
    body: { ...copyRequestOf(plan), dryRun: true },
    isReadOnly: true,
    client,
    timeoutMinMs: destinationTimeoutMs,
  });
  return { ...plan, forecast: body as ForecastJson };
}

/** The number of keys that the restore writes, deletes, or skips because of their lease. */
export function changesOf({ counts, deletesAdded }: Plan): number {
  return counts.changed + counts.deleted + (deletesAdded ? counts.added : 0);
}

/** How to undo the restore of keys that ran as `job`. A member of 0.8.0 has no such undo, and reports no locks either. */
export const undoCommandOf = ({ forecast }: Plan, job: string): string | undefined =>
  forecast?.locks === undefined ? undefined : `keelson restore --undo ${safe(job)}`;

export function undoLines(plan: Plan, job: string): string[] {
  const command = undoCommandOf(plan, job);
  return command === undefined
    ? [`The previous revision is ${safe(plan.revision)}.`]
    : ["To undo this, without reverting the writes of other clients:", `  ${command}`];
}

export function planLines(plan: Plan): string[] {
  const { preview, mode, scope, counts, rows, deletesAdded, forecast } = plan;
  const skips = skipsOf(forecast);
  const skipped = new Set(skips.flatMap(({ first }) => first.map((one) => bytesIn(one, "key").toHex())));
  const actionOf = (row: Row): string => {
    if (skipped.has(bytesIn(row, "key").toHex())) return "skip";
    const { changed, deleted } = row.counts;
    return changed > 0 ? "overwrite" : deleted > 0 ? "recreate" : deletesAdded ? "delete" : "keep";
  };
  const more = counts.changed + counts.deleted + counts.added - rows.length;
  const keyTable = table(
    [
      { head: "ACTION", cell: actionOf },
      { head: "KEY", cell: (row) => safe(bytesIn(row, "key")) },
    ],
    rows,
    plainScreen,
  );
  const isUnlimited = scope.name.length === 0 && !plan.isUndo;
  const namesRevision =
    preview.origin === "history" || preview.origin === "undo" || plan.point === preview.holds!.revision;
  const revision = namesRevision ? "" : ` (revision ${preview.holds!.revision})`;
  return [
    ...factLines([
      ["Source", preview.source + revision],
      [
        "Target",
        `${mode === "replace" ? "the whole store" : scopeText(scope)}, now at revision ${plan.revision}`,
      ],
      ["Changed since", `${plural(counts.changed, "key")} to overwrite`],
      ["Deleted since", `${plural(counts.deleted, "key")} to recreate`],
      ["Added since", `${plural(counts.added, "key")} to ${deletesAdded ? "delete" : "keep"}`],
      ...skips.map(
        ({ count, reason }) => ["Skipped", `${countOf(count)} of these keys (${reason})`] as const,
      ),
      ["Unchanged", plural(counts.same, "key")],
    ]),
    ...(rows.length > 0 ? ["", ...keyTable] : []),
    ...(rows.length > 0 && more > 0 ? [`... and ${countOf(more)} more`] : []),
    "",
    ...addedKeyLines(plan),
    ...effectLines(plan),
    ...(forecast?.notes ?? []).flatMap((note) => ["", safe(note)]),
    ...(isUnlimited ? ["", "This applies to all keys. To restore only some, pass --prefix."] : []),
    // The time of a deletion is already too late: the keys are gone at that point.
    ...(plan.point !== undefined && counts.deleted === 0 ? ["", ...undeleteHint] : []),
  ];
}

/** The groups of keys that differ, but are not written. */
export function skipsOf(
  forecast: Partial<ForecastJson> = {},
): { count: number; first: ForecastJson["firstExpired"]; reason: string }[] {
  const groups = [
    [forecast.expired, forecast.firstExpired, "lease expired"],
    [forecast.modified, forecast.firstModified, "modified by another client meanwhile"],
    [forecast.locks, forecast.firstLocks, "possibly locks"],
    [forecast.withheld, forecast.firstWithheld, "unsafe for Kubernetes; see below"],
    [forecast.live, forecast.firstLive, "Leases and events of Kubernetes"],
  ] as const;
  return groups.flatMap(([count = 0, first = [], reason]) => (count === 0 ? [] : { count, first, reason }));
}

function addedKeyLines({ mode, scope, counts, deletesAdded, isUndo, preview }: Plan): string[] {
  if (isUndo && preview.origin === "history") return [undoScopeText];
  // A single key that existed at the restore point is overwritten, so --keep-added has no effect.
  if (scope.kind === "key" && counts.added === 0) return newerKeysLines(scope, true);
  const keep = `To keep them, pass --keep-added${mode === "replace" ? ", which restores only keys" : ""}.`;
  return [
    ...newerKeysLines(scope, !deletesAdded),
    deletesAdded ? keep : "To delete them, omit --keep-added.",
  ];
}

function effectLines({ mode, scope, withUsers, preview, forecast }: Plan): string[] {
  const locks = (forecast?.locks ?? 0) > 0 ? [keptLocksText] : [];
  if (mode === "keys")
    return [
      "Keys are written in batches, not atomically, and watchers see each write.",
      "Leases, users and roles are not restored.",
      scope.kind === "key"
        ? forecast?.withoutLease === true
          ? "The key's lease has expired, so the key is restored without one and will not expire."
          : "If the key's lease has expired, the key is restored without a lease."
        : "Keys whose lease has expired are skipped.",
      ...locks,
    ];
  const { users, authEnabled } = preview.holds!;
  return [
    "All keys and leases are replaced in one step; writes wait until it completes.",
    "History is compacted, and watches are canceled.",
    lostSafeguardsText,
    ...locks,
    withUsers
      ? `Users and roles are replaced: ${plural(users, "user")}, authentication ${authEnabled || preview.keepsAuth ? "enabled" : "DISABLED"}.`
      : "Users and roles are not changed.",
    ...(withUsers ? accessLines(preview.access!) : []),
  ];
}

function accessLines(access: NonNullable<PreviewJson["access"]>): string[] {
  const list = (title: string, lines: readonly string[]) =>
    lines.length === 0 ? [] : ["", title, ...lines.map((line) => `  ${safe(line)}`)];
  return [
    `Issuers and their rules are replaced: ${plural(access.issuers, "issuer")}.`,
    ...list("Access that is granted again:", access.granted),
    ...list("Access that ends:", access.ended),
  ];
}
