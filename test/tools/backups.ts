/** What the tests of scheduled backups ask a member. */
import { expect } from "bun:test";
import { readdirSync } from "node:fs";
import { untilAnswered } from "./until";

export interface DestinationJson {
  readonly overdue: boolean;
  readonly paused?: boolean;
  readonly recoveryPointAgeMs?: number;
  readonly newest?: { readonly name: string; readonly revision: string };
  readonly archivedUntil?: string;
  readonly problem?: string;
  readonly series?: string;
  readonly notice?: string;
}

export interface StatusJson {
  readonly schedule?: { readonly when: string; readonly to: string[]; readonly logInterval: string };
  readonly destinations: readonly DestinationJson[];
}

export async function backupStatus(url: string, headers = {}): Promise<StatusJson> {
  return (await (await fetch(`${url}/api/v1/backups/status`, { headers })).json()) as StatusJson;
}

export function untilEachDestination(
  url: string,
  what: string,
  holds: (one: DestinationJson) => boolean,
  headers = {},
): Promise<void> {
  return untilAnswered(
    what,
    async () => {
      await Bun.sleep(50);
      const { destinations } = await backupStatus(url, headers);
      return destinations.length > 0 && destinations.every(holds);
    },
    // A recovered cluster first waits up to 45 s.
    120_000,
  );
}

export function untilBackedUp(url: string, headers = {}): Promise<void> {
  return untilEachDestination(url, "there is a backup", ({ newest }) => newest !== undefined, headers);
}

export function untilPaused(url: string): Promise<void> {
  return untilEachDestination(url, "the backups are paused", ({ paused }) => paused === true);
}

/** The series that have files in a backup directory. */
export function seriesIn(folder: string): string[] {
  return [...new Set(readdirSync(folder).flatMap((file) => /-([0-9a-f]{8})\b/.exec(file)?.[1] ?? []))];
}

/** Waits until everything that was written before this call is archived. */
export function untilArchived(url: string, headers = {}): Promise<void> {
  const now = new Date().toISOString();
  return untilEachDestination(
    url,
    "the log is archived",
    ({ archivedUntil = "" }) => archivedUntil > now,
    headers,
  );
}

export function setSchedule(url: string, schedule: object): Promise<Response> {
  const headers = { "content-type": "application/json" };
  return fetch(`${url}/api/v1/backups/schedule`, { method: "PUT", headers, body: JSON.stringify(schedule) });
}

export async function put(url: string, key: string, value: string): Promise<void> {
  expect((await fetch(`${url}/api/v1/kv/${key}`, { method: "PUT", body: value })).ok).toBe(true);
}

/** A time after all earlier writes and before all later ones. */
export async function momentBetween(): Promise<string> {
  await Bun.sleep(5);
  const moment = new Date().toISOString();
  await Bun.sleep(5);
  return moment;
}
