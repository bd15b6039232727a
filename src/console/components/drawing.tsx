/** @jsxImportSource #console */
/**
 * An SVG drawing of the cluster. Lines connect the leader (the "hub") to the other members and show the round-trip
 * times. A vertical line on the right marks the commit index. The more a member lags, the further left it is drawn.
 */
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import {
  followerOf,
  isFresh,
  lagWarningMs,
  roleLabels,
  stateLabels,
  stateOf,
} from "../../service/status/member-state";
import { classNames, type Html } from "../html";
import { millisecondsOf, plural, written } from "../../base/text/format";
import { isSilent, nameOf, shortName } from "../words";

const laneHeight = 52;
const top = 40;
/** A member that lags by this many entries is drawn furthest to the left. The scale is logarithmic. */
const lagEntriesMax = 1_000_000;

interface Frame {
  readonly width: number;
  readonly hubX: number;
  /** The X position where each line from the leader to a member becomes horizontal. */
  readonly bendX: number;
  /** X position of the vertical line that marks the commit index. */
  readonly lineX: number;
  /** The horizontal distance from `lineX` at which a member with the largest lag is drawn. */
  readonly lagMax: number;
  readonly nameMax: number;
  /** The most characters shown of the leader's name. Lower than `nameMax`, to leave room for the lines to members. */
  readonly hubNameMax: number;
}

const frames: Readonly<Record<"wide" | "narrow", Frame>> = {
  wide: { width: 560, hubX: 16, bendX: 112, lineX: 452, lagMax: 210, nameMax: 22, hubNameMax: 15 },
  narrow: { width: 358, hubX: 24, bendX: 76, lineX: 268, lagMax: 120, nameMax: 14, hubNameMax: 9 },
};

/** Draws a wide and a narrow version. The style sheet shows the one that fits the window. */
export function Drawing({ view }: { readonly view: ClusterView }): Html {
  return (
    <>
      <Form view={view} size="wide" />
      <Form view={view} size="narrow" />
    </>
  );
}

function Form({ view, size }: { readonly view: ClusterView; readonly size: keyof typeof frames }): Html {
  const frame = frames[size];
  const classes = `drawing ${size}-only`;
  const leader = view.members.find((member) => member.id === view.leader);
  const hub = leader ?? view.members.find((member) => member.id === view.self);
  const others = view.members.filter((member) => member.id !== hub?.id);
  const ghosts = view.members.length === 1 ? ["Second member (not added)", "Third member (not added)"] : [];
  const lanes = Math.max(1, others.length + ghosts.length);
  const height = top + lanes * laneHeight + 20;
  const hubY = top + (lanes * laneHeight) / 2 - 6;
  const { width, lineX } = frame;
  const commit = Math.max(0, ...view.members.map(({ status }) => status?.commit ?? 0));
  return (
    <svg class={classes} viewBox={`0 0 ${width} ${height}`} role="img" aria-label={described(view, hub)}>
      <line class="commit-line" x1={lineX} x2={lineX} y1={24} y2={height - 24} />
      <text class="label" x={lineX} y={14} text-anchor="middle">
        {`Commit index ${commit}`}
      </text>
      {others.map((member, lane) => (
        <Lane
          frame={frame}
          hub={hub}
          hubY={hubY}
          member={member}
          y={laneY(lane)}
          led={leader !== undefined}
          state={stateText(member, view)}
        />
      ))}
      {ghosts.map((text, lane) => (
        <g class="ghost">
          <path d={linkPath(frame, hubY, laneY(lane), lineX)} />
          <circle cx={lineX} cy={laneY(lane)} r="6" />
          <text class="label" x={frame.bendX + 20} y={laneY(lane) - 8}>
            {text}
          </text>
        </g>
      ))}
      {hub !== undefined && <Hub hub={hub} led={leader !== undefined} frame={frame} y={hubY} />}
    </svg>
  );
}

function laneY(lane: number): number {
  return top + lane * laneHeight + laneHeight / 2 - 6;
}

function linkPath({ hubX, bendX }: Frame, hubY: number, y: number, toX: number): string {
  const middle = (hubX + bendX) / 2 + 8;
  return `M${hubX} ${hubY}C${middle} ${hubY} ${middle} ${y} ${bendX} ${y}H${toX}`;
}

function Hub({
  hub,
  led,
  frame: { hubX: x, hubNameMax },
  y,
}: {
  readonly hub: MemberView;
  readonly led: boolean;
  readonly frame: Frame;
  readonly y: number;
}): Html {
  return (
    <g class={led ? "hub" : "hub leaderless"}>
      <circle cx={x} cy={y} r="11" />
      {led && <path class="crown" d={`M${x - 5} ${y + 3.5}v-6l2.6 2.4 2.4-4 2.4 4 2.6-2.4v6z`} />}
      <text class="name" x={x - 12} y={y + 30}>
        {shortName(nameOf(hub), hubNameMax)}
      </text>
      <text class="label" x={x - 12} y={y + 46}>
        {led ? roleLabels.leader : stateLabels["no-leader"]}
      </text>
    </g>
  );
}

function Lane({
  frame,
  hub,
  hubY,
  member,
  y,
  led,
  state,
}: {
  readonly state: string;
  readonly frame: Frame;
  readonly hub: MemberView | undefined;
  readonly hubY: number;
  readonly member: MemberView;
  readonly y: number;
  readonly led: boolean;
}): Html {
  const { lineX, bendX } = frame;
  const gap = gapOf(member, frame);
  const nodeX = lineX - gap;
  const late = (member.lagMs ?? 0) >= lagWarningMs;
  // A member without a name was added but never started, so its silence is not drawn as a failure.
  const expected = !isFresh(member) && member.name === "";
  const silent = isSilent(member);
  const classes = classNames(
    "lane",
    expected ? "ghost" : silent && "silent",
    late && "late",
    member.learner && "learner",
    !led && "unled",
  );
  const name = shortName(nameOf(member), frame.nameMax);
  const trip = tripOf(hub, member);
  const more = [
    member.learner ? roleLabels.learner : undefined,
    trip === undefined ? undefined : written(millisecondsOf(trip)),
  ];
  return (
    <g class={classes}>
      <path class="link" d={linkPath(frame, hubY, y, nodeX - 6)} />
      {gap > 0 && <line class="gap" x1={nodeX + 6} x2={lineX} y1={y} y2={y} />}
      {silent ? (
        <path class="cross" d={`M${nodeX - 5} ${y - 5}l10 10m0-10l-10 10`} />
      ) : (
        <circle class="node" cx={nodeX} cy={y} r="6" />
      )}
      <text class="name" x={bendX + 20} y={y - 8}>
        {name}
        <tspan class="label" dx="8">
          {more.filter((one) => one !== undefined).join(" · ")}
        </tspan>
      </text>
      <text class={late || silent ? "lag strong" : "lag"} x={lineX + 14} y={y + 4}>
        {state}
      </text>
    </g>
  );
}

function gapOf({ lagEntries = 0, lagMs = 0 }: MemberView, { lagMax }: Frame): number {
  // A small lag is not shown, because some entries are always on their way.
  if (lagEntries === 0 || (lagMs < 1_000 && lagEntries < 1_000)) return 0;
  return 16 + (lagMax - 16) * Math.min(1, Math.log10(1 + lagEntries) / Math.log10(lagEntriesMax));
}

/** The label must fit right of the commit line. The table below has the details. */
function stateText(member: MemberView, view: ClusterView): string {
  const state = stateOf(member, view);
  if (state !== "installing-snapshot") return stateLabels[state];
  const { doneBytes = 0, totalBytes = 0 } =
    member.status?.receiving ?? followerOf(view, member.id)?.snapshot ?? {};
  return `Snapshot ${Math.round((100 * doneBytes) / Math.max(1, totalBytes))} %`;
}

function tripOf(hub: MemberView | undefined, member: MemberView): number | undefined {
  if (hub === undefined || !isFresh(member)) return undefined;
  const trip = isFresh(hub) ? hub.status?.roundTripsMs[member.id] : undefined;
  return trip ?? member.status?.roundTripsMs[hub.id];
}

/** Describes the drawing in words, for screen readers. */
function described(view: ClusterView, hub: MemberView | undefined): string {
  const head =
    view.leader === undefined
      ? "This member cannot reach a leader."
      : `Leader: ${hub === undefined ? "unknown" : nameOf(hub)}.`;
  const rest = view.members
    .filter((member) => member !== hub)
    .map((member) => `${nameOf(member)}: ${stateText(member, view)}.`);
  return [`${plural(view.members.length, "member")}. ${head}`, ...rest].join(" ");
}
