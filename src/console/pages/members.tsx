/** @jsxImportSource #console */
/** The list of all members with their replication state, and a link to add one. */
import { majorityOf } from "../../base/domain/majority";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import type { MemberStatus } from "../../service/status/member-status";
import { followerOf, isFresh, stateLabels, stateOf, stateTones } from "../../service/status/member-state";
import { toleranceOf } from "../../service/status/tolerance";
import { Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { Drawing } from "../components/drawing";
import { EncryptionSection } from "../components/encryption";
import { Live } from "../components/live";
import { State, Tag } from "../components/state";
import { actionsColumn, type Column, Table } from "../components/table";
import { Amount, CommandsSection, Meter } from "../components/values";
import type { Child, Html } from "../html";
import type { Page } from "../page";
import { bytesOf, millisecondsOf, plural } from "../../base/text/format";
import { freeNames, isSilent, lagOf, nameOf, plainText, roleText, shortName, silence } from "../words";
import { JoinCommands } from "../components/join";
import { curl, keelson } from "./keys/commands";
import { isManaged, ManagedSection } from "./managed";

const unknown = <span class="unknown">–</span>;

/** What to do before adding a member: replace an unreachable member, start an added one, or promote a learner. */
function nextStepOf(view: ClusterView): { readonly text: string; readonly href: string } | undefined {
  // Without a leader, the change would fail. Also, an unreachable member may be healthy, and this one partitioned.
  if (view.leader === undefined) return undefined;
  const silent = view.members.find(isSilent);
  if (silent !== undefined)
    return { text: `Replace ${nameOf(silent)}`, href: `/ui/members/${silent.id}/replace` };
  if (isManaged(view)) return undefined;
  const unstarted = view.members.find(({ name }) => name === "");
  if (unstarted !== undefined)
    return { text: `Start ${nameOf(unstarted)}`, href: `/ui/members/${unstarted.id}` };
  const learner = view.members.find(isPromotable);
  return learner && { text: `Promote ${nameOf(learner)}`, href: `/ui/members/${learner.id}/promote` };
}

const isPromotable = (member: MemberView): boolean => member.learner && member.name !== "" && isFresh(member);

/** The "Add member" button, preceded by a button for the next step if there is one. */
export function GrowButton({
  view,
  isMain = true,
}: {
  readonly view: ClusterView;
  readonly isMain?: boolean;
}): Html {
  const next = nextStepOf(view);
  return (
    <Live id="grow" class="actions" still>
      {next !== undefined && (
        <LinkButton href={next.href} kind="primary">
          {next.text}
        </LinkButton>
      )}
      <LinkButton
        href="/ui/members/add"
        kind={next === undefined && isMain ? "primary" : "secondary"}
        reason={
          view.verdict.kind === "no-quorum" ? "Membership cannot be changed without a quorum" : undefined
        }
        icon="plus"
      >
        Add member
      </LinkButton>
    </Live>
  );
}

const followerWords = {
  probe: "probing",
  replicate: "replicating",
  snapshot: "sending a snapshot",
} as const;

/** Shows a follower's replication state as the leader sees it, with the progress of a snapshot transfer. */
export function Feed({ member, view }: { readonly member: MemberView; readonly view: ClusterView }): Html {
  const follower = followerOf(view, member.id);
  if (follower === undefined) return unknown;
  const { snapshot } = follower;
  // No single sign proves that a follower is down. `follower.state` does not show it, and `follower.active` is briefly
  // false after each quorum check. So show "no answer" only if at least two of the three `signs` are true.
  const leader = view.members.find(({ id }) => id === view.leader);
  const signs = [!follower.active, !isFresh(member), leader?.status?.roundTripsMs[member.id] === undefined];
  if (snapshot === undefined && signs.filter(Boolean).length >= 2) return <>no response</>;
  if (follower.state !== "snapshot" || snapshot === undefined) return <>{followerWords[follower.state]}</>;
  const { doneBytes, totalBytes } = snapshot;
  const share = doneBytes / Math.max(1, totalBytes);
  return (
    <>
      {"snapshot, "}
      <Amount of={bytesOf(doneBytes)} /> <span class="muted">of</span> <Amount of={bytesOf(totalBytes)} />
      <Meter share={share} label={`${Math.floor(share * 100)} % of the snapshot sent`} />
    </>
  );
}

/** The state of a member, and for how long it has not answered. */
export function MemberStateWords({
  member,
  view,
}: {
  readonly member: MemberView;
  readonly view: ClusterView;
}): Html {
  const state = stateOf(member, view);
  const since = state === "unreachable" ? silence(member) : "";
  return <State tone={stateTones[state]}>{stateLabels[state] + since}</State>;
}

/** The round-trip time between the leader and a member. */
export function tripTo(view: ClusterView, member: MemberView): number | undefined {
  const leader = view.members.find(({ id }) => id === view.leader);
  if (leader === undefined || leader.id === member.id || !isFresh(member)) return undefined;
  return leader.status?.roundTripsMs[member.id] ?? member.status?.roundTripsMs[leader.id];
}

export const members: Page = {
  path: "/members",
  memory: "small",
  section: "members",
  permission: "user",
  live: true,
  render(request) {
    const view = request.services.status.view(request.call);
    const size = request.may.root ? view.managed?.size : undefined;
    const start = size === undefined ? undefined : request.services.managed.newMembers(size);
    return {
      title: "Members",
      actions: <GrowButton view={view} />,
      body: (
        <>
          <div class="hero">
            <Live id="quorum" as="div" class="hero-verdict">
              <QuorumWords view={view} />
            </Live>
            <Live id="drawing" as="div" class="hero-drawing" still>
              <Drawing view={view} />
            </Live>
          </div>
          <MembersTable view={view} columns={columnsOf(view)} />
          {view.managed !== undefined && (
            <ManagedSection managed={view.managed} start={start} nowMs={request.nowMs} />
          )}
          <Live id="encryption" as="div" still>
            <EncryptionSection view={view} nowMs={request.nowMs} />
          </Live>
          <Live id="trips" as="div" still>
            {view.members.filter(isFresh).length > 1 && <RoundTrips view={view} />}
          </Live>
          {request.may.root && view.managed === undefined && (
            <Section
              title="Join a new member"
              lead="Run this command on another machine, replacing ADDRESS. The member joins as a learner and is promoted automatically once it has caught up."
            >
              <Live id="join" as="div" still>
                <JoinCommands view={view} request={request} names={freeNames(view, 1)} />
              </Live>
            </Section>
          )}
          <CommandsSection of={[keelson(request, "status"), curl(request.origin, "/overview")]} />
        </>
      ),
    };
  },
};

function QuorumWords({ view }: { readonly view: ClusterView }): Html {
  const voters = view.members.filter(({ learner }) => !learner);
  const learners = view.members.length - voters.length;
  const answering = voters.filter(isFresh).length;
  const quorum = majorityOf(voters.length);
  const reports = voters.filter(isFresh).map((voter) => ({ ...voter.status, ...voter }));
  const { spare } = toleranceOf(reports, voters.length);
  return (
    <>
      <p class="verdict-sentence">
        {plural(voters.length, "voting member")}
        {learners > 0 && `, ${plural(learners, "learner")}`}
      </p>
      <p class="muted">{`${answering} of ${voters.length} reachable; quorum is ${quorum}.`}</p>
      <Upgrade view={view} />
      {answering < voters.length && (
        <p>
          <State tone={answering < quorum ? "bad" : "warn"}>
            {answering < quorum
              ? "No quorum: writes fail"
              : spare === 0
                ? "One more failure will stop writes"
                : `Can lose ${plural(spare, "more member")}`}
          </State>
        </p>
      )}
    </>
  );
}

/** Empty unless an upgrade is unfinished. */
export function Upgrade({ view: { members: all, featureLevel } }: { readonly view: ClusterView }): Html {
  const newest = Math.max(...all.map(({ newestLevel }) => newestLevel ?? 0));
  const pending = all.filter(({ newestLevel }) => (newestLevel ?? newest) < newest);
  if (pending.length === 0 && featureLevel >= newest) return <></>;
  const holding = all.filter(({ status }) => (status?.hold?.level ?? newest) < newest);
  return (
    <p class="muted">
      {`Unfinished upgrade: the cluster is at feature level ${featureLevel} of ${newest}.`}
      {pending.length > 0 && ` Not upgraded yet: ${pending.map(nameOf).join(", ")}.`}
      {holding.length > 0 && ` Holding the level: ${holding.map(nameOf).join(", ")}.`}
    </p>
  );
}

/** A table of the round-trip times between all pairs of members. A to B may differ from B to A. */
function RoundTrips({ view }: { readonly view: ClusterView }): Html {
  const columns: readonly Column<MemberView>[] = [
    { head: "From", names: true, cell: (from) => shortName(nameOf(from), 22) },
    ...view.members.map((to): Column<MemberView> => ({
      head: `To ${shortName(nameOf(to), 22)}`,
      numeric: true,
      priority: 1,
      cell: (from) => {
        const trip = isFresh(from) && isFresh(to) ? from.status?.roundTripsMs[to.id] : undefined;
        return (
          <Live id={`trip-${from.id}-${to.id}`} still>
            {from.id !== to.id && (milliseconds(trip) ?? unknown)}
          </Live>
        );
      },
    })),
  ];
  return (
    <Section title="Round-trip times">
      <Table
        caption="Round-trip times between members"
        class="narrow-table trips"
        columns={columns}
        rows={view.members}
      />
    </Section>
  );
}

function memberCell(member: MemberView, name: string, content: Child, still = false): Html {
  return (
    <Live id={`m-${member.id}-${name}`} still={still}>
      {content}
    </Live>
  );
}

/** A column with a figure from the members' reports. An old report says nothing about the present, so it is not shown. */
export function figureColumn(
  id: string,
  head: string,
  of: (status: MemberStatus, member: MemberView) => Child,
  { still = true, ...layout }: Partial<Column<MemberView>> & { readonly still?: boolean } = {},
): Column<MemberView> {
  const cell = (member: MemberView): Html =>
    memberCell(member, id, (isFresh(member) ? of(member.status!, member) : undefined) ?? unknown, still);
  return { head, numeric: true, cell, ...layout };
}

export const milliseconds = (ms: number | undefined): Html | undefined =>
  ms === undefined ? undefined : <Amount of={millisecondsOf(ms)} />;

/** A table of all members. It shows name, state and role, followed by `columns`. */
export function MembersTable({
  view,
  columns,
}: {
  readonly view: ClusterView;
  readonly columns: readonly Column<MemberView>[];
}): Html {
  const first: readonly Column<MemberView>[] = [
    {
      head: "Member",
      names: true,
      cell: (member) => (
        <a href={`/ui/members/${member.id}`} data-palette={nameOf(member)} data-note="Member">
          {nameOf(member)}
        </a>
      ),
    },
    {
      head: "State",
      priority: 1,
      cell: (member) => (
        <Live id={`m-${member.id}-state`} still>
          <MemberStateWords member={member} view={view} />
        </Live>
      ),
    },
    {
      head: "Role",
      bare: true,
      cell: (member) => memberCell(member, "role", <Tag>{roleText(member, view)}</Tag>),
    },
  ];
  return (
    // The whole table is a <Live> element, so that rows can be added and removed. The cells are <Live> elements too,
    // but only so that changed values are highlighted.
    <Live id="members" as="div" still>
      <Table
        caption="Members"
        class="members"
        columns={[...first, ...columns]}
        rows={view.members}
        rowHref={({ id }) => `/ui/members/${id}`}
      />
    </Live>
  );
}

export const lagColumn = figureColumn("lag", "Lag", (_, member) => lagOf(member), { still: false });

function columnsOf(view: ClusterView): readonly Column<MemberView>[] {
  return [
    {
      head: "Replication",
      priority: 3,
      cell: (member) =>
        memberCell(
          member,
          "feed",
          member.id === view.leader ? unknown : <Feed member={member} view={view} />,
        ),
    },
    lagColumn,
    figureColumn("trip", "Round trip", (_, member) => milliseconds(tripTo(view, member))),
    figureColumn("applied", "Applied index", ({ applied }) => applied, { priority: 3, still: false }),
    figureColumn("version", "Version", ({ version }) => <span class="nowrap">{plainText(version)}</span>, {
      numeric: false,
    }),
    {
      head: "Peer URL",
      priority: 3,
      cell: ({ peerUrls }) => (
        <span class="urls">
          {peerUrls.map((url) => (
            <code>{url}</code>
          ))}
        </span>
      ),
    },
    actionsColumn((member) => (
      <span class="row-actions">
        {isPromotable(member) && !isManaged(view) && (
          <LinkButton href={`/ui/members/${member.id}/promote`}>Promote</LinkButton>
        )}
        {(isManaged(view) || view.members.length > 1) && (
          <LinkButton href={`/ui/members/${member.id}/replace`}>Replace</LinkButton>
        )}
        {view.members.length > 1 && <LinkButton href={`/ui/members/${member.id}/remove`}>Remove</LinkButton>}
      </span>
    )),
  ];
}
