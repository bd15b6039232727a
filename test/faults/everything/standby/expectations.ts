/** The states that a standby must reach after an event. */
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import type { Journal } from "../journal";
import type { StandbyCluster } from "./cluster";
import { causeIn, type Observer } from "./observer";

export interface Observed {
  readonly journal: Journal;
  readonly standby: StandbyCluster;
  readonly observer: Observer;
}

/** "refuses" is a standby that has stopped for good, or has found another cluster. "delayed" waits for a paced snapshot. */
export type Outcome = "follows" | "refuses" | "delayed";

interface Wait {
  /** Otherwise another cluster ID is temporary, because the next endpoint may be the right one. */
  readonly mayBeReplaced?: boolean;
  /** The longest delay of a snapshot that is waited for. */
  readonly delayMaxMs?: number;
}

function outcomeIn(
  overview: OverviewJson,
  since: string,
  { mayBeReplaced, delayMaxMs = Infinity }: Wait,
): Outcome {
  const { state, completeUntil = "" } = overview.standby ?? {};
  const cause = causeIn(overview);
  if (state === "following" && completeUntil > since) return "follows";
  if (state === "stopped" && cause.includes("stopped following, because")) return "refuses";
  if (mayBeReplaced && cause.includes("the source was replaced")) return "refuses";
  const delayedUntil = /delayed until ([^.;]+)/.exec(cause)?.[1] ?? "";
  if (Date.parse(delayedUntil) > Date.now() + delayMaxMs) return "delayed";
  throw new Error(`${JSON.stringify(overview.standby)} ${cause}`);
}

/** Waits until each running member has all writes up to now, or reports why not. Throws if the outcome is not `allowed`. */
export async function expectOutcome(
  { journal, standby, observer }: Observed,
  allowed: readonly Outcome[],
  wait: Wait = {},
): Promise<Outcome> {
  const since = new Date().toISOString();
  let outcome!: Outcome;
  for (const member of standby.members.filter(({ running }) => running)) {
    let cause = "";
    outcome = await journal.until(`the standby's ${member.name} ${allowed[0]}`, async () => {
      const overview = await observer.sample(member);
      cause = causeIn(overview);
      return outcomeIn(overview, since, wait);
    });
    journal.note(`the standby's ${member.name}: ${outcome}. ${cause}`);
    if (!allowed.includes(outcome))
      throw new Error(
        `the outcome on the standby's ${member.name} is "${outcome}" instead of "${allowed[0]}". ${cause}`,
      );
  }
  journal.check("standby advances or names the cause", []);
  journal.count(`standby outcome: ${outcome}`);
  return outcome;
}

export async function expectCause({ journal, standby }: Observed, pattern: RegExp): Promise<void> {
  const cause = await journal.until(`the standby's condition matches ${pattern}`, async () => {
    const text = causeIn(await standby.overview(await standby.leader()));
    if (!pattern.test(text)) throw new Error(text);
    return text;
  });
  journal.note(cause);
  journal.check("standby advances or names the cause", []);
}

/**
 * After a restart, each member still serves at least `revision`, and claims no write after `replacedAt`, when the source
 * already had another history. The observer checks the keys.
 */
export async function expectKept(
  { journal, standby, observer }: Observed,
  revision: number,
  replacedAt: string,
): Promise<void> {
  await standby.stop();
  await standby.launch();
  await standby.leader();
  // The new leader gets time to connect to the source.
  await journal.linger(1_500);
  for (const member of standby.members) {
    const [overview, found] = await journal.until(`the standby's ${member.name} serves its copy`, () =>
      Promise.all([observer.sample(member), standby.read(member)]),
    );
    const until = overview.standby!.completeUntil!;
    journal.check(
      "standby keeps its copy",
      found.revision >= revision
        ? []
        : [`${member.name} went back from revision ${revision} to ${found.revision}`],
    );
    journal.check(
      "age of the standby is true",
      until <= replacedAt
        ? []
        : [`${member.name} claims ${until}, but the source was replaced by ${replacedAt}`],
    );
  }
}
