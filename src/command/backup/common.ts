/** What the commands for backups, restores and stored snapshots share. */
import { flag, matching } from "../framework/flag";
import { safe } from "../inspect/screen";
import type { WithQuery } from "../rest-operations";

/** For requests that wait for a backup destination, which may be slow. */
export const destinationTimeoutMs = 120_000;

export const noScheduleText =
  "no backups are scheduled; set a schedule with keelson backup schedule set --when hourly --to DESTINATION";

export const seriesFlag = flag(
  matching("id", /^[0-9a-f]{8}$/, "a series ID, which has 8 hexadecimal digits"),
  "ID of the backup series to use, if the destination contains backups of several clusters",
);

type QueryValue = string | number | boolean | undefined;

type QueryParameters = Readonly<Record<string, QueryValue>>;

/** Encodes the parameters that are defined. */
export function queryTextOf(parameters: QueryParameters): string {
  return Object.entries(parameters)
    .flatMap(([name, value]) => (value === undefined ? [] : `${name}=${encodeURIComponent(value)}`))
    .join("&");
}

export function withQuery<Path extends string>(path: Path, parameters: QueryParameters): WithQuery<Path> {
  const query = queryTextOf(parameters);
  return query === "" ? `${path}` : `${path}?${query}`;
}

/** Aligned "Label:  value" lines. Undefined values are left out, and the others are escaped. */
export function factLines(facts: readonly (readonly [label: string, value: string | undefined])[]): string[] {
  const shown = facts.filter(([, value]) => value !== undefined);
  const width = Math.max(...shown.map(([label]) => label.length)) + 3;
  return shown.map(([label, value]) => `${label}:`.padEnd(width) + safe(value!));
}
