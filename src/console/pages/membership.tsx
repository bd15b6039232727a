/** @jsxImportSource #console */
/** Pages that change the membership. Each first shows how the change affects the quorum. */
import { create } from "@bufbuild/protobuf";
import { majorityOf } from "../../base/domain/majority";
import { MemberPromoteRequestSchema, MemberRemoveRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { NoticeBox, Panel } from "../components/boxes";
import { Confirmed, ConfirmName } from "../components/confirmed";
import { QuorumChange } from "../components/quorum";
import { succeeded } from "../outcome";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../page";
import { countOf, plural } from "../../base/text/format";
import { isFresh } from "../../service/status/member-state";
import { nameOf } from "../words";
import { memberOf } from "./member";
import { isManaged } from "./managed";
import { addMember, doAddMember } from "./member-add";
import { cancelAddition, changeContent, doCancelAddition, runChange } from "./member-change";
import { idOf, memberArgument, memberCommand, moveLeaderCommand } from "./member-commands";
import { actionWithQuorum, checkConfirmation, nothingToDo, pageWithQuorum, trail } from "./member-previews";
import { memberProgress } from "./member-progress";
import { removedContent } from "./own-removal";
import { doReplaceMember, replaceMember } from "./replace";
import { scaleActions, scalePages } from "./scale";

/**
 * The pages warn before a promotion or leader transfer if the member is more than this many entries behind.
 * This is only a warning: the leader makes its own check.
 */
const readyEntriesMax = 5_000;

function memberUrl({ origin }: PageRequest, view: ClusterView, member: MemberView): string {
  return `${origin}/api/v1/members/${memberArgument(view, member)}`;
}

const promoteRoute = {
  path: "/members/:id/promote",
  section: "members",
  permission: "root",
  memory: "small",
} as const;

const promoteMember: Page = {
  ...promoteRoute,
  async render(request) {
    const view = request.services.status.view(request.call);
    const shown = memberOf(view, request.path["id"]);
    const name = nameOf(shown);
    if (!shown.learner) return nothingToDo(`Promote ${name}`, `${name} is already a voting member.`);
    const lag = shown.lagEntries;
    const preview = await request.services.overview.preview({ kind: "promote", id: idOf(shown) });
    return {
      title: `Promote ${name}`,
      trail: [...trail, { text: name, href: `/ui/members/${shown.id}` }],
      body: (
        <Confirmed
          request={request}
          action={`/members/${shown.id}/promote`}
          verb={`Promote ${name}`}
          refused={preview.refusal !== undefined}
          back={`/ui/members/${shown.id}`}
          commands={[
            memberCommand(request, "promote", shown),
            { tool: "curl", text: `curl -X POST ${memberUrl(request, view, shown)}/promote` },
          ]}
          effect={
            <>
              <p>{`${name} will become a voting member and count toward quorum.`}</p>
              {isManaged(view) && (
                <p>In managed mode, a member that joins is promoted automatically when it has caught up.</p>
              )}
              {lag !== undefined && lag > readyEntriesMax && (
                <NoticeBox tone="warn" title={`${name} is ${countOf(lag)} entries behind`}>
                  <p>The leader rejects the promotion until the learner is in sync.</p>
                </NoticeBox>
              )}
              <QuorumChange preview={preview} view={view} />
            </>
          }
        />
      ),
    };
  },
};

const doPromoteMember: Action = {
  ...promoteRoute,
  async run(request) {
    const { services, path, call } = request;
    const shown = memberOf(services.status.view(call), path["id"]);
    const promotion = create(MemberPromoteRequestSchema, { ID: idOf(shown) });
    const { members } = await services.cluster.memberPromote(promotion);
    return succeeded(
      `/ui/members/${shown.id}`,
      `${nameOf(shown)} was promoted. ${votersNow(members)}`,
      memberCommand(request, "promote", shown),
    );
  },
};

/** A member that managed mode does not track by name can only be removed by ID, as in etcd. */
function isRemovedByName({ services: { managed } }: PageRequest, { id }: MemberView): boolean {
  return managed.nameOf(id) !== undefined;
}

async function removeContent(request: PageRequest): Promise<PageContent> {
  const view = request.services.status.view(request.call);
  const shown = memberOf(view, request.path["id"]);
  if (isRemovedByName(request, shown)) return changeContent(request, { verb: "remove", old: shown });
  const name = nameOf(shown);
  const preview = await request.services.overview.preview({ kind: "remove", id: idOf(shown) });
  return {
    title: `Remove ${name}`,
    trail: [...trail, { text: name, href: `/ui/members/${shown.id}` }],
    body: (
      <Confirmed
        request={request}
        action={`/members/${shown.id}/remove`}
        verb={`Remove ${name}`}
        danger
        refused={preview.refusal !== undefined}
        back={`/ui/members/${shown.id}`}
        commands={[
          memberCommand(request, "remove", shown),
          { tool: "curl", text: `curl -X DELETE ${memberUrl(request, view, shown)}` },
        ]}
        effect={
          <>
            {isManaged(view) ? (
              <p>{`${name} will be removed, and its ID cannot be reused. The intended size remains ${view.managed!.size}.`}</p>
            ) : (
              <p>
                {`${name} will be removed permanently: its process exits, and its ID and data directory cannot be reused.`}
              </p>
            )}
            {shown.id === view.leader && (
              <p>{`${name} is the leader, so leadership is transferred to another member first.`}</p>
            )}
            {shown.id === view.self && (
              <p>
                This page is served by the member being removed. The next page links to the other members.
              </p>
            )}
            <QuorumChange preview={preview} view={view} />
          </>
        }
      >
        <ConfirmName name={name} />
      </Confirmed>
    ),
  };
}

const removeRoute = {
  path: "/members/:id/remove",
  section: "members",
  permission: "root",
  memory: "small",
} as const;

const removeMember: Page = { ...removeRoute, render: removeContent };

const doRemoveMember: Action = {
  ...removeRoute,
  async run(request: PostRequest) {
    const { services, path } = request;
    const view = services.status.view(request.call);
    const shown = memberOf(view, path["id"]);
    if (isRemovedByName(request, shown)) return runChange(request, { verb: "remove", old: shown });
    const name = nameOf(shown);
    checkConfirmation(request, name);
    const command = memberCommand(request, "remove", shown);
    const removal = create(MemberRemoveRequestSchema, { ID: idOf(shown) });
    const { members } = await services.cluster.memberRemove(removal);
    const outcome = succeeded("/ui/members", `${name} was removed. ${votersNow(members)}`, command);
    if (shown.id !== view.self) return outcome;
    return {
      ...outcome,
      lastPage: removedContent(request, view, votersNow(members.filter(({ ID }) => ID !== idOf(shown)))),
    };
  },
};

const leadRoute = {
  path: "/members/:id/lead",
  section: "members",
  permission: "root",
  memory: "small",
} as const;

const moveLeader: Page = {
  ...leadRoute,
  render(request) {
    const view = request.services.status.view(request.call);
    const shown = memberOf(view, request.path["id"]);
    const name = nameOf(shown);
    if (shown.id === view.leader) return nothingToDo(`Make ${name} leader`, `${name} is already the leader.`);
    const leader = view.members.find(({ id }) => id === view.leader);
    const lag = shown.lagEntries ?? 0;
    return {
      title: `Make ${name} leader`,
      trail: [...trail, { text: name, href: `/ui/members/${shown.id}` }],
      body: (
        <Confirmed
          request={request}
          action={`/members/${shown.id}/lead`}
          verb={`Make ${name} leader`}
          back={`/ui/members/${shown.id}`}
          commands={[
            moveLeaderCommand(view, shown),
            { tool: "curl", text: `curl -X POST ${memberUrl(request, view, shown)}/lead` },
          ]}
          effect={
            <>
              <Panel>
                <p>
                  {leader === undefined
                    ? "Leadership cannot be transferred because this member cannot reach a leader."
                    : `Leadership will be transferred from ${nameOf(leader)} to ${name}. The quorum does not change.`}
                </p>
                <p class="muted">
                  Writes pause briefly, usually for less than 0.1 s. No acknowledged write is lost.
                </p>
              </Panel>
              {!isFresh(shown) && (
                <NoticeBox tone="warn" title={`${name} is unreachable`}>
                  <p>The transfer will fail, and the current leader will remain.</p>
                </NoticeBox>
              )}
              {shown.learner && (
                <NoticeBox tone="warn" title={`${name} is a learner`}>
                  <p>A learner cannot become the leader. Promote it first.</p>
                </NoticeBox>
              )}
              {lag > readyEntriesMax && (
                <NoticeBox tone="warn" title={`${name} is ${countOf(lag)} entries behind`}>
                  <p>The member must catch up first. If that takes too long, the transfer is canceled.</p>
                </NoticeBox>
              )}
            </>
          }
        />
      ),
    };
  },
};

const doMoveLeader: Action = {
  ...leadRoute,
  async run({ services, path, call }) {
    const shown = memberOf(services.status.view(call), path["id"]);
    await services.overview.moveLeader(idOf(shown));
    return succeeded(
      `/ui/members/${shown.id}`,
      `${nameOf(shown)} is now the leader`,
      moveLeaderCommand(services.status.view(call), shown),
    );
  },
};

/**
 * Describes the voter count and quorum after a membership change. Pass the `members` of the RPC response, because this
 * member may not have applied the change yet.
 */
function votersNow(members: readonly { readonly isLearner: boolean }[]): string {
  const voters = members.filter(({ isLearner }) => !isLearner).length;
  return `The cluster has ${plural(voters, "voting member")}; quorum is ${majorityOf(voters)}.`;
}

export const membershipPages: readonly Page[] = [
  memberProgress,
  ...[addMember, cancelAddition, ...scalePages, promoteMember, removeMember, replaceMember, moveLeader].map(
    pageWithQuorum,
  ),
];
export const membershipActions: readonly Action[] = [
  doAddMember,
  doCancelAddition,
  doPromoteMember,
  doRemoveMember,
  doReplaceMember,
  doMoveLeader,
  ...scaleActions,
].map(actionWithQuorum);
