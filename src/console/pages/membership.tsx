/** @jsxImportSource #console */
/** Pages that change the membership. Each first shows how the change affects the quorum. */
import { create } from "@bufbuild/protobuf";
import { majorityOf } from "../../base/domain/majority";
import {
  MemberAddRequestSchema,
  MemberPromoteRequestSchema,
  MemberRemoveRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { hex16 } from "../../base/ids";
import { isPeerUrl } from "../../base/net/peer-url";
import { Problem } from "../../api/http/problem";
import { NoticeBox, Panel, Section } from "../components/boxes";
import { Button } from "../components/button";
import { Confirmed, ConfirmName } from "../components/confirmed";
import { Hidden, QueryForm, TextField } from "../components/form";
import { QuorumChange } from "../components/quorum";
import { type Command, shellQuoted } from "../components/values";
import { succeeded } from "../outcome";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../page";
import { address } from "../query";
import { countOf, plural } from "../../base/text/format";
import { isFresh } from "../../service/status/member-state";
import { isSecure } from "../member-flags";
import { freeName, modelUrlsOf, nameOf } from "../words";
import { memberOf } from "./member";
import { JoinCommands } from "../components/join";
import { isManaged } from "./managed";
import { cancelAddition, changeContent, doCancelAddition, runChange } from "./member-change";
import { ctlCommand, memberArgument, memberCommand, moveLeaderCommand } from "./member-commands";
import { memberProgress } from "./member-progress";
import { scaleContent } from "./scale";

const trail = [{ text: "Members", href: "/ui/members" }];
/**
 * The pages warn before a promotion or leader transfer if the member is more than this many entries behind.
 * This is only a warning: the leader makes its own check.
 */
const readyEntriesMax = 5_000;

function addCommand(request: PageRequest, name: string, urls: readonly string[], learner: boolean): Command {
  return ctlCommand(
    request,
    `member add ${name} --peer-urls ${shellQuoted(urls.join(","))}${learner ? " --learner" : ""}`,
  );
}

function memberUrl({ origin }: PageRequest, view: ClusterView, member: MemberView): string {
  return `${origin}/api/v1/members/${memberArgument(view, member)}`;
}

export function idOf({ id }: Pick<MemberView, "id">): bigint {
  return BigInt(`0x${id}`);
}

/** Parses URLs separated by line ends or commas. Also returns what is wrong with them. */
export function peerUrlsOf(text: string): {
  readonly urls: readonly string[];
  readonly problem: string | undefined;
} {
  // The server's flags accept a final slash and any case in the scheme, but MemberAdd does not.
  const urls = (text.match(/[^\s,]+/g) ?? []).map((url) =>
    url.replace(
      /^(https?)(:\/\/[^/]+)\/?$/i,
      (_, scheme: string, rest: string) => scheme.toLowerCase() + rest,
    ),
  );
  if (urls.length === 0) return { urls, problem: "Enter the new member's peer URL." };
  const invalid = urls.find((url) => !isPeerUrl(url));
  return { urls, problem: invalid && `Invalid URL “${invalid}”: expected http://ADDRESS:PORT.` };
}

/** The name and client URL of a new member, for the command that starts it. */
interface NewMemberSettings {
  readonly name: string;
  readonly clientUrl: string;
}

const namePattern = /^[\w.-]{1,64}$/;

/**
 * Returns the name and client URL for a new member's start command. The default name is an unused one.
 * The default client URL is the first peer URL with its port changed to 2379, and with TLS if this member has it.
 */
export function newMemberSettings(
  view: ClusterView,
  urls: readonly string[],
  name?: string,
  clientUrl?: string,
): NewMemberSettings {
  const { protocol, hostname } = URL.parse(urls[0] ?? "") ?? { protocol: "http:", hostname: "ADDRESS" };
  const scheme = isSecure(modelUrlsOf(view, "").clientUrl) ? "https:" : protocol;
  return { name: name || freeName(view), clientUrl: clientUrl || `${scheme}//${hostname}:2379` };
}

/** Checks name and client URL. Both may be empty. */
export function newMemberProblems(
  view: Pick<ClusterView, "members">,
  name: string,
  clientUrl: string,
): Record<keyof NewMemberSettings, string | undefined> {
  return {
    name:
      name === ""
        ? undefined
        : !namePattern.test(name)
          ? "Use up to 64 letters, digits, dots, dashes and underscores."
          : view.members.some((member) => member.name === name)
            ? `A member named ${name} already exists.`
            : undefined,
    clientUrl: clientUrl === "" ? undefined : peerUrlsOf(clientUrl).problem,
  };
}

async function addContent(request: PageRequest): Promise<PageContent> {
  const { services, query } = request;
  const view = services.status.view(request.call);
  if (isManaged(view)) {
    return services.managed.canChooseMembers
      ? changeContent(request, { verb: "add", name: query.text("name") })
      : scaleContent(request, String(view.managed!.size! + 1));
  }
  const text = query.text("url");
  const voter = query.text("kind") === "voter";
  const [name = "", clientUrl = ""] = [query.text("name")?.trim(), query.text("client")?.trim()];
  const checked = text === undefined ? undefined : peerUrlsOf(text);
  const wrong = checked?.problem;
  const settingProblems = newMemberProblems(view, name, clientUrl);
  const fits =
    wrong === undefined && settingProblems.name === undefined && settingProblems.clientUrl === undefined;
  const ready = checked !== undefined && fits;
  const urls = checked?.urls ?? [];
  const preview = ready
    ? await services.overview.preview({ kind: "add", learner: !voter, peerUrls: urls })
    : undefined;
  const url = urls.join(",");
  const settings = newMemberSettings(view, urls, name, clientUrl);
  return {
    title: "Add member",
    trail,
    status: fits ? 200 : 422,
    body: (
      <>
        <div class="narrow-page">
          <QueryForm action="/members/add">
            <TextField
              label="Peer URL"
              name="url"
              problem={wrong}
              help="The URL that other members connect to. Separate multiple URLs with commas."
              mono
              width={36}
              value={text}
              placeholder="http://db-4:2380"
              required
              autocomplete="on"
            />
            <TextField
              label="Name"
              name="name"
              problem={settingProblems.name}
              help={`Used in the start command. Default: ${newMemberSettings(view, []).name}.`}
              mono
              width={16}
              value={name}
            />
            <TextField
              label="Client URL"
              name="client"
              problem={settingProblems.clientUrl}
              help="The URL that clients connect to. Default: port 2379 on the host of the peer URL."
              mono
              width={36}
              value={clientUrl}
            />
            <fieldset class="choices">
              <legend>Add as</legend>
              <label class="checkbox">
                <input type="radio" name="kind" value="learner" checked={!voter} />
                <span>
                  Learner <span class="muted">– does not affect quorum while it catches up</span>
                </span>
              </label>
              <label class="checkbox">
                <input type="radio" name="kind" value="voter" checked={voter} />
                <span>
                  Voting member <span class="muted">– counts toward quorum immediately</span>
                </span>
              </label>
            </fieldset>
            <Button kind={ready ? "secondary" : "primary"}>Preview</Button>
          </QueryForm>
        </div>
        {preview !== undefined && (
          <Section title="Preview">
            <Confirmed
              request={request}
              action="/members/add"
              verb={voter ? "Add voting member" : "Add learner"}
              back="/ui/members"
              refused={preview.refusal !== undefined}
              effect={<QuorumChange preview={preview} view={view} />}
              commands={[
                addCommand(request, settings.name, urls, !voter),
                {
                  tool: "curl",
                  text: `curl ${request.origin}/api/v1/members --json ${shellQuoted(JSON.stringify({ peerUrls: urls, learner: !voter }))}`,
                },
              ]}
            >
              <Hidden fields={{ url, kind: voter ? "voter" : "learner" }} />
              <Hidden fields={{ name: settings.name, client: settings.clientUrl }} />
            </Confirmed>
          </Section>
        )}
        <Section
          title="Join automatically"
          lead="Alternatively, run this command on the new member's machine. The member joins as a learner and is promoted automatically once it has caught up."
        >
          <JoinCommands
            view={view}
            request={request}
            names={[settings.name]}
            memberAddress={ready ? { clientUrl: settings.clientUrl, peerUrl: url } : undefined}
          />
        </Section>
      </>
    ),
  };
}

const addRoute = { path: "/members/add", section: "members", permission: "root", memory: "small" } as const;

const addMember: Page = { ...addRoute, render: addContent };

const doAddMember: Action = {
  ...addRoute,
  async run(request) {
    const { form, services } = request;
    if (isManaged(services.status.view(request.call)))
      return runChange(request, { verb: "add", name: form.text("name") ?? "" });
    const { urls, problem } = peerUrlsOf(form.text("url") ?? "");
    const learner = form.text("kind") !== "voter";
    const [name = "", clientUrl = ""] = [form.text("name"), form.text("client")];
    const settingProblems = newMemberProblems(services.status.view(request.call), name, clientUrl);
    const wrong = problem ?? settingProblems.name ?? settingProblems.clientUrl;
    if (wrong !== undefined) throw new Problem("bad-parameter", wrong);
    const { member } = await services.cluster.memberAdd(
      create(MemberAddRequestSchema, { peerURLs: [...urls], isLearner: learner }),
    );
    const id = hex16(member!.ID);
    // A follower can get the leader's response before it has applied the change. Its next page would be "Not found".
    await services.browser.confirm();
    // Redirect to the new member's page, which shows its start command. That command needs the member's name and client
    // URL. The cluster does not know them yet, so they are passed as query parameters.
    const settings = newMemberSettings(services.status.view(request.call), urls, name, clientUrl);
    services.status.expectName(member!.ID, settings.name);
    return {
      kind: "done",
      to: address(`/ui/members/${id}`, { name: settings.name, client: settings.clientUrl }),
      command: addCommand(request, settings.name, urls, learner).text,
      notice: {
        tone: "ok",
        text: `${learner ? "Learner" : "Voting member"} ${settings.name} was added`,
        body: (
          <p>Start the member with an empty data directory. This page shows its progress as it catches up.</p>
        ),
      },
    };
  },
};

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
              {shown.learner && lag !== undefined && lag > readyEntriesMax && (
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

/** During an upgrade, and for a member that holds no place, only etcd's removal by id is possible. */
function isRemovedByName({ services: { managed } }: PageRequest, { id }: MemberView): boolean {
  return managed.knowsNames && managed.nameOf(id) !== undefined;
}

async function removeContent(request: PageRequest, problem?: string): Promise<PageContent> {
  const view = request.services.status.view(request.call);
  const shown = memberOf(view, request.path["id"]);
  if (isRemovedByName(request, shown)) return changeContent(request, { verb: "remove", old: shown });
  const name = nameOf(shown);
  const preview = await request.services.overview.preview({ kind: "remove", id: idOf(shown) });
  return {
    title: `Remove ${name}`,
    trail: [...trail, { text: name, href: `/ui/members/${shown.id}` }],
    status: problem === undefined ? 200 : 422,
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
                This page is served by the member being removed. Afterward, open the console on another
                member.
              </p>
            )}
            <QuorumChange preview={preview} view={view} />
          </>
        }
      >
        <ConfirmName name={name} problem={problem} />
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

const removeMember: Page = { ...removeRoute, render: (request) => removeContent(request) };

const doRemoveMember: Action = {
  ...removeRoute,
  async run(request: PostRequest) {
    const { services, form, path } = request;
    const shown = memberOf(services.status.view(request.call), path["id"]);
    if (isRemovedByName(request, shown)) return runChange(request, { verb: "remove", old: shown });
    const name = nameOf(shown);
    if (form.text("confirm")?.trim() !== name) {
      return {
        kind: "page",
        content: await removeContent(request, `The name does not match ${name}. Nothing was removed.`),
      };
    }
    const command = memberCommand(request, "remove", shown);
    const removal = create(MemberRemoveRequestSchema, { ID: idOf(shown) });
    const { members } = await services.cluster.memberRemove(removal);
    return succeeded("/ui/members", `${name} was removed. ${votersNow(members)}`, command);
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
  addMember,
  cancelAddition,
  memberProgress,
  promoteMember,
  removeMember,
  moveLeader,
];
export const membershipActions: readonly Action[] = [
  doAddMember,
  doCancelAddition,
  doPromoteMember,
  doRemoveMember,
  doMoveLeader,
];
