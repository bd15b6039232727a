/** Checks that members have proved that they agree, and have never claimed otherwise. */
import type { OverviewJson } from "../../src/rest/operations/overview";
import { until } from "./until";

/** The first line that reports diverged members. That includes a mismatch that a second comparison does not confirm. */
export function divergenceIn(log: string): string | undefined {
  return /^.*(?:this member is fenced|raising the CORRUPT alarm|stored state differs).*$/m.exec(log)?.[0];
}

/** Waits until every member has verified its history and its stored state. Rejects at once if there is an alarm. */
export function untilMembersAgree(overview: () => Promise<Response>, logs: () => string[]): Promise<void> {
  return until(
    "all members have verified their history and stored state",
    async () => {
      await Bun.sleep(200);
      const { members, alarms, conditions = [] } = (await (await overview()).json()) as OverviewJson;
      const compared = conditions.filter(({ name }) => name === "history" || name === "stored-state");
      const alarm =
        alarms[0] ?? compared.find(({ state }) => state === "failed") ?? divergenceIn(logs().join(""));
      if (alarm !== undefined) throw new Error(`false alarm: ${JSON.stringify(alarm)}`);
      return compared.filter(({ state }) => state === "verified").length === 2 * members.length;
    },
    90_000,
  );
}
