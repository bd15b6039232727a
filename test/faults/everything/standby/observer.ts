/** Samples every member of a standby in the background, and compares the samples with the history of its source. */
import { wasRefused } from "../../../../src/client/grpc-client";
import type { OverviewJson } from "../../../../src/rest/operations/overview";
import { type KvTimeline, type KvVersion, versionOf, versionText } from "../../../check/kv-state";
import type { ClusterMember } from "../../../tools/cluster";
import type { Auditor } from "../../auditor";
import type { Journal } from "../journal";
import type { StandbyCluster } from "./cluster";

/** A part of the source's history, as the test's own watches have seen it. */
export interface History {
  readonly auditor: Auditor;
  timeline(): KvTimeline;
}

interface Sample {
  readonly member: string;
  readonly revision: number;
  readonly digest: string;
  /** Read before the keys, which must therefore be at least as recent. */
  readonly completeUntil: string | undefined;
}

const pauseMs = 700;
/** The processes round their times, and derive them from different monotonic clocks. */
const clockErrorMs = 20;
/** A standby counts as behind after 30 s. One that has just reconnected needs the rest to catch up. */
const unexplainedMaxMs = 45_000;
const namesCause =
  /^unreachable|stopped following, because|(behind its source|rejects reads): (?!following )/;

export const digestOf = (keys: readonly KvVersion[]): string =>
  `${keys.length} keys with hash ${Bun.hash(keys.map((one) => versionText(one)).join("\n"))}`;

/** The texts of the failed `standby` conditions. */
export const causeIn = ({ conditions = [] }: OverviewJson): string =>
  conditions
    .flatMap(({ name, state, text }) => (name === "standby" && state === "failed" ? [text] : []))
    .join(" ");

export class Observer {
  readonly #samples: Sample[] = [];
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(
    private readonly journal: Journal,
    private readonly standby: StandbyCluster,
  ) {
    this.#loops = standby.members.map((member) => this.#observe(member));
  }

  async #observe(member: ClusterMember): Promise<void> {
    let [explainedAtMs, lastUntil] = [Date.now(), ""];
    for (; !this.#isStopped; await Bun.sleep(pauseMs)) {
      const overview = await this.sample(member).catch(() => undefined);
      const until = overview?.standby?.completeUntil ?? "";
      const cause = overview === undefined ? "unreachable" : causeIn(overview);
      if (until !== lastUntil || namesCause.test(cause)) explainedAtMs = Date.now();
      lastUntil = until;
      if (Date.now() - explainedAtMs > unexplainedMaxMs)
        this.journal.check("standby advances or names the cause", [
          `${member.name} stays at ${until} without a cause`,
        ]);
    }
  }

  /** Records the member's keys, unless it rejects reads because it is copying. Returns its status from just before. */
  async sample(member: ClusterMember): Promise<OverviewJson> {
    const { journal, standby } = this;
    const [{ server }, askedAtMs] = [member, Date.now()];
    const overview = await standby.overview(member);
    const { completeUntil, lagMs = Infinity } = overview.standby ?? {};
    if (completeUntil !== undefined && Date.parse(completeUntil) + lagMs + clockErrorMs < askedAtMs)
      journal.check("age of the standby is true", [`${member.name} understates the age of ${completeUntil}`]);
    try {
      const { revision, kvs } = await standby.read(member);
      // After a restart, a member may have to apply its last entries again.
      if (member.server === server)
        this.#samples.push({
          member: member.name,
          revision,
          digest: digestOf(kvs.map(versionOf)),
          completeUntil,
        });
    } catch (error) {
      if (!wasRefused(error, "standbyCopying")) throw error;
      journal.count("reads that a copying standby rejected");
    }
    return overview;
  }

  /** Checks the samples so far. Unless `isFinal`, this first waits until the last history has their revisions. */
  async compare(histories: readonly History[], isFinal = false): Promise<void> {
    const { journal } = this;
    const samples = this.#samples.splice(0);
    const newest = Math.max(...samples.map(({ revision }) => revision));
    if (!isFinal)
      await journal.until(
        `the source has the standby's revision ${newest}`,
        () => histories.at(-1)!.auditor.through >= newest,
      );
    const timelines = histories.map((history) => history.timeline());
    const wrongKeys = samples.flatMap((sample) => keyProblem(sample, timelines) ?? []);
    journal.check("standby equals its source", wrongKeys.slice(0, 3), samples.length);
    const wrongAges = samples.flatMap((sample) => ageProblem(sample, histories) ?? []);
    journal.check("age of the standby is true", wrongAges.slice(0, 3), samples.length);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }
}

function keyProblem(
  { member, revision, digest }: Sample,
  timelines: readonly KvTimeline[],
): string | undefined {
  const timeline = timelines.findLast(({ start }) => start <= revision);
  if (timeline === undefined || revision > timelines.at(-1)!.revision)
    return `${member} serves revision ${revision}, which is not in the history that it follows`;
  // Writes between two histories are not recorded.
  if (revision > timeline.revision) return undefined;
  const wanted = digestOf(timeline.live("", "\0", revision));
  return digest === wanted
    ? undefined
    : `at revision ${revision}, ${member} has ${digest} instead of ${wanted}`;
}

function ageProblem(
  { member, revision, completeUntil }: Sample,
  histories: readonly History[],
): string | undefined {
  if (completeUntil === undefined) return undefined;
  const until = Date.parse(completeUntil) - clockErrorMs - (Date.now() - performance.now());
  // The next history omits the writes that a forced recovery has lost.
  const missing = histories
    .flatMap(({ auditor }, at) =>
      auditor.sightings.filter((one) => one.revision <= (histories[at + 1]?.auditor.start ?? Infinity)),
    )
    .find((one) => one.at < until && one.revision > revision);
  return (
    missing &&
    `${member} claims all writes up to ${completeUntil}, but lacks revision ${missing.revision} from ${Math.round(until - missing.at)} ms earlier`
  );
}
