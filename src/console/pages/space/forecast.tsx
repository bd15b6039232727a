/** @jsxImportSource #console */
/** When the database will be full, why, and what helps. */
import { fromBinaryString } from "../../../base/bytes";
import { dayMs, hourMs } from "../../../base/text/duration";
import type { Cause, SpaceService } from "../../../service/browse/space";
import { compactionAdvice, type Deployment, settingName } from "../../../service/deployment/advice";
import { fullIn, type Sizes as GrowthSizes } from "../../../service/status/growth";
import type { MemberStatus } from "../../../service/status/member-status";
import { Prose } from "../../components/prose";
import type { Child, Html } from "../../html";
import { address } from "../../query";
import { bytesOf, plural, spanOf, written } from "../../../base/text/format";
import { KeyLink } from "../keys/links";
import { parameter } from "../keys/list-url";

type Sizes = GrowthSizes & Pick<MemberStatus, "growthSpanMs">;

/** A forecast further in the future than this needs no action. */
const horizonMs = 365 * dayMs;

export function spaceHref(prefix: string): string {
  return address("/ui/space", parameter("prefix", fromBinaryString(prefix)));
}

/** Formats a duration in a single unit, because forecasts are imprecise. */
function roughly(ms: number): string {
  if (ms < 2 * hourMs) return `${Math.max(1, Math.floor(ms / 60_000))} min`;
  if (ms < 48 * hourMs) return `${Math.floor(ms / hourMs)} h`;
  return ms > horizonMs ? "more than a year" : `${Math.floor(ms / dayMs)} d`;
}

/** The time until the database is full, as shown after the label "Full in". */
export function FullIn({ sizes }: { readonly sizes: Sizes }): Html {
  const full = fullIn(sizes);
  const span = written(spanOf(sizes.growthSpanMs ?? 0));
  const why = <a href="/ui/space">Details</a>;
  if (full?.ms === 0) return <>full now {why}</>;
  if (sizes.growthSpanMs === undefined) return <span class="muted">not measured yet</span>;
  if (sizes.growthBytesPerDay === undefined)
    return <span class="muted">{`no growth in the last ${span}`}</span>;
  if (full === undefined)
    return (
      <span class="muted">{sizes.lastingGrowth ? "limited by automatic compaction" : "no known limit"}</span>
    );
  return (
    <>
      {roughly(full.ms)} <span class="muted">{`based on the last ${span}`}</span> {why}
    </>
  );
}

type Full = ReturnType<typeof fullIn>;

const isDistant = (full: Full): boolean => full !== undefined && full.ms > horizonMs;

function headOf(full: Full): string {
  if (full === undefined) return "Growing";
  if (isDistant(full)) return "Enough space for more than a year";
  return `${full.limit === "disk" ? "Disk full" : "Full"} in ${roughly(full.ms)}`;
}

/** The detailed forecast of when the database will be full. `cause` says which keys make it grow. */
export function Forecast({
  sizes,
  cause,
  auto,
  quotaKeepMs,
  deployment = "static",
  isStandby = false,
}: {
  readonly sizes: Sizes;
  readonly cause: Cause | undefined;
  readonly auto: SpaceService["autoCompaction"];
  readonly quotaKeepMs?: number | undefined;
  readonly deployment?: Deployment;
  readonly isStandby?: boolean;
}): Html {
  const full = fullIn(sizes);
  const { growthSpanMs, growthBytesPerDay } = sizes;
  const span = written(spanOf(growthSpanMs ?? 0));
  if (full?.ms === 0) {
    return (
      <Verdict head={full.limit === "disk" ? "The disk is full" : "The database quota is exhausted"}>
        <p>
          {isStandby ? "Add space, or" : "Delete keys that you no longer need, then"}{" "}
          <a href="/ui/space/compact">compact the history</a>.
        </p>
      </Verdict>
    );
  }
  if (growthSpanMs === undefined) {
    return (
      <Verdict head="Growth not measured yet">
        <p class="muted">The first measurement is available one minute after startup or compaction.</p>
      </Verdict>
    );
  }
  if (growthBytesPerDay === undefined) return <Verdict head={`No growth in the last ${span}`} />;
  const pace = `The database is growing by ${written(bytesOf(Math.round(growthBytesPerDay / 24)))} per hour, based on the last ${span}.`;
  const when = headOf(full);
  const { lastingGrowth: lasting } = sizes;
  // If new keys are the main cause, the advice below applies.
  const isLimited =
    lasting !== undefined &&
    (full?.ms ?? Infinity) > lasting.afterMs &&
    2 * lasting.bytesPerDay < growthBytesPerDay;
  if (isLimited && auto !== undefined)
    return (
      <Verdict head="Growth is limited by automatic compaction">
        <p>{`${pace} This is mostly history, of which automatic compaction ${retentionOf(auto)}.`}</p>
        {full !== undefined && (
          <p>{`New keys would fill the ${full.limit === "disk" ? "disk" : "database"} in ${roughly(full.ms)}.`}</p>
        )}
      </Verdict>
    );
  if (cause === undefined || isDistant(full))
    return (
      <Verdict head={when}>
        <p>{pace}</p>
      </Verdict>
    );
  const isHistory = 2 * cause.newKeyBytes < cause.bytes;
  const where = cause.prefix !== "" && (
    <>
      {isHistory ? " of " : " in "}
      <KeyLink of={fromBinaryString(cause.prefix)} href={spaceHref(cause.prefix)} />
    </>
  );
  return (
    <Verdict
      head={
        <>
          {`${when}, mostly due to ${isHistory ? "the history" : "new keys"}`}
          {where}
        </>
      }
    >
      <p>{pace}</p>
      <Remedy {...{ isHistory, isStandby, auto, deployment }} isDiskLimit={full?.limit === "disk"} />
      {isHistory && full?.limit === "quota" && quotaKeepMs !== undefined && (
        <p class="muted">{`When the database reaches 80 % of its quota, history older than ${written(spanOf(quotaKeepMs))} is compacted automatically, which may free enough space.`}</p>
      )}
    </Verdict>
  );
}

interface Growth {
  /** Whether the history grows more than the current keys. */
  readonly isHistory: boolean;
  readonly isDiskLimit: boolean;
  readonly isStandby: boolean;
  readonly auto: SpaceService["autoCompaction"];
  readonly deployment: Deployment;
}

function Remedy({ isHistory, isDiskLimit, isStandby, auto, deployment }: Growth): Html {
  const quota = settingName(deployment, "quota-backend-bytes");
  const enlarge = <Prose text={isDiskLimit ? "add disk space" : `increase ${quota}`} />;
  if (!isHistory)
    return (
      <p>
        Compaction does not remove current keys. Delete unused keys{isStandby && " on the source"}, or{" "}
        {enlarge}.
      </p>
    );
  if (auto !== undefined)
    return (
      <p>
        {`Automatic compaction ${retentionOf(auto)}, which limits this growth. If space is still likely to run out, `}
        <a href="/ui/space/compact">compact now</a> and lower{" "}
        <Prose text={settingName(deployment, "auto-compaction-retention")} />.
      </p>
    );
  if (isStandby) return <p>A standby retains its source's history. To retain more of it, {enlarge}.</p>;
  return (
    <p>
      Automatic compaction is off. <a href="/ui/space/compact">Compact now</a>.{" "}
      <Prose text={compactionAdvice(deployment)} />
    </p>
  );
}

export function retentionOf(auto: NonNullable<SpaceService["autoCompaction"]>): string {
  return `retains ${auto.mode === "periodic" ? written(spanOf(auto.periodMs)) : plural(auto.retainedRevisions, "revision")}`;
}

function Verdict({ head, children }: { readonly head: Child; readonly children?: Child }): Html {
  return (
    <>
      <p class="forecast-head">{head}</p>
      {children}
    </>
  );
}
