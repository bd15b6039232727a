/** @jsxImportSource #console */
/** Pages that change the membership. Each first shows how the change affects the quorum. */
import { create } from "@bufbuild/protobuf";
import {
  MemberAddRequestSchema,
  MemberPromoteRequestSchema,
  MemberRemoveRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { hex16 } from "../../base/ids";
import { Problem } from "../../transport/http/problem";
import { NoticeBox, Panel, Section } from "../components/boxes";
import { Button } from "../components/button";
import { Confirmed } from "../components/confirmed";
import { Field, QueryForm, TextInput } from "../components/form";
import { QuorumChange } from "../components/quorum";
import { shellQuoted } from "../components/values";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../page";
import { address } from "../query";
import { countOf, plural } from "../../base/format";
import { clientUrlOf, freeName, isFresh, nameOf } from "../words";
import { memberOf } from "./member";
import { JoinCommands } from "../components/join";
import { isManaged } from "./managed";
import { isSilent } from "./members";
import { scaleContent } from "./scale";

const trail = [{ text: "Members", href: "/ui/members" }];
/**
 * The pages warn before a promotion or leader transfer if the member is more than this many entries behind.
 * This is only a warning: the leader makes its own check.
 */
const readyEntriesMax = 5_000;

/** Builds the command `etcdctl member <rest>` for this cluster. */
export function memberCommand({ services, call, origin }: PageRequest, rest: string): string {
  return `etcdctl --endpoints ${shellQuoted(clientUrlOf(services.status.view(call), origin))} member ${rest}`;
}

function addCommand(request: PageRequest, name: string, urls: readonly string[], learner: boolean): string {
  return memberCommand(
    request,
    `add ${name} --peer-urls ${shellQuoted(urls.join(","))}${learner ? " --learner" : ""}`,
  );
}

export function idOf({ id }: Pick<MemberView, "id">): bigint {
  return BigInt(`0x${id}`);
}

/** Parses URLs separated by line ends or commas. Also returns what is wrong with them. */
export function peerUrlsOf(text: string): {
  readonly urls: readonly string[];
  readonly problem: string | undefined;
} {
  const urls = text.split(/[\s,]+/).filter((url) => url !== "");
  if (urls.length === 0) return { urls, problem: "Give the URL at which the other members will reach it." };
  for (const url of urls) {
    const parsed = URL.canParse(url) ? new URL(url) : undefined;
    if (
      parsed === undefined ||
      !/^https?:$/.test(parsed.protocol) ||
      parsed.port === "" ||
      parsed.pathname !== "/"
    ) {
      return { urls, problem: `${url} is not of the form http://ADDRESS:PORT.` };
    }
  }
  return { urls, problem: undefined };
}

/** The name and client URL of a new member, for the command that starts it. */
interface NewMemberSettings {
  readonly name: string;
  readonly clientUrl: string;
}

const namePattern = /^[\w.-]{1,64}$/;

/**
 * Returns the name and client URL for a new member's start command. The default name is an unused one.
 * The default client URL is the first peer URL with its port changed to 2379.
 */
export function newMemberSettings(
  view: ClusterView,
  urls: readonly string[],
  name?: string,
  clientUrl?: string,
): NewMemberSettings {
  const [peerUrl] = urls;
  const { protocol, hostname } =
    peerUrl !== undefined && URL.canParse(peerUrl)
      ? new URL(peerUrl)
      : { protocol: "http:", hostname: "ADDRESS" };
  return {
    name: name !== undefined && name !== "" ? name : freeName(view),
    clientUrl: clientUrl !== undefined && clientUrl !== "" ? clientUrl : `${protocol}//${hostname}:2379`,
  };
}

/** Checks name and client URL. Both may be empty. */
export function newMemberProblems(
  view: Pick<ClusterView, "members">,
  name: string,
  clientUrl: string,
): {
  readonly name: string | undefined;
  readonly clientUrl: string | undefined;
} {
  return {
    name:
      name === ""
        ? undefined
        : !namePattern.test(name)
          ? "Letters, digits, dots, dashes and underscores, at most 64."
          : view.members.some((member) => member.name === name)
            ? `A member is called ${name} already.`
            : undefined,
    clientUrl: clientUrl === "" ? undefined : peerUrlsOf(clientUrl).problem,
  };
}

async function addContent(request: PageRequest): Promise<PageContent> {
  const { services, query } = request;
  const view = services.status.view(request.call);
  if (isManaged(view)) return scaleContent(request, undefined);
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
            <Field
              label="Peer URL"
              for="url"
              problem={wrong}
              help="Where the other members will reach it. Several, with commas between."
            >
              <TextInput
                id="url"
                name="url"
                mono
                width={36}
                value={text}
                placeholder="http://10.0.0.4:2380"
                required
                invalid={wrong !== undefined}
              />
            </Field>
            <Field
              label="Name"
              for="name"
              problem={settingProblems.name}
              help={`For the command that starts it. Left empty: ${newMemberSettings(view, []).name}.`}
            >
              <TextInput
                id="name"
                name="name"
                mono
                width={16}
                value={name}
                autocomplete="off"
                invalid={settingProblems.name !== undefined}
              />
            </Field>
            <Field
              label="Client URL"
              for="client"
              problem={settingProblems.clientUrl}
              help="Where clients will reach it. Left empty: the host of the peer URL, port 2379."
            >
              <TextInput
                id="client"
                name="client"
                mono
                width={36}
                value={clientUrl}
                autocomplete="off"
                invalid={settingProblems.clientUrl !== undefined}
              />
            </Field>
            <fieldset class="choices">
              <legend>Begin as</legend>
              <label class="checkbox">
                <input type="radio" name="kind" value="learner" checked={!voter} />
                <span>
                  Learner, without a vote <span class="muted">– costs nothing while it catches up</span>
                </span>
              </label>
              <label class="checkbox">
                <input type="radio" name="kind" value="voter" checked={voter} />
                <span>
                  Voter <span class="muted">– counts at once, before it holds data</span>
                </span>
              </label>
            </fieldset>
            <Button kind={ready ? "secondary" : "primary"}>Show effect</Button>
          </QueryForm>
        </div>
        {preview !== undefined && (
          <Section title="Effect">
            <Confirmed
              request={request}
              action="/members/add"
              verb={voter ? "Add voter" : "Add learner"}
              back="/ui/members"
              refused={preview.refusal !== undefined}
              effect={<QuorumChange preview={preview} view={view} />}
              commands={[
                {
                  tool: "curl",
                  text: `curl ${request.origin}/api/v1/members --json ${shellQuoted(JSON.stringify({ peerUrls: urls, learner: !voter }))}`,
                },
                {
                  tool: "etcdctl",
                  text: addCommand(request, settings.name, urls, !voter),
                },
              ]}
            >
              <input type="hidden" name="url" value={url} />
              <input type="hidden" name="kind" value={voter ? "voter" : "learner"} />
              <input type="hidden" name="name" value={settings.name} />
              <input type="hidden" name="client" value={settings.clientUrl} />
            </Confirmed>
          </Section>
        )}
        <Section
          title="Or let it join by itself"
          lead="One command on its machine does all of this: it adds itself as a learner, catches up, and becomes a voter."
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

const addMember: Page = {
  path: "/members/add",
  section: "members",
  permission: "root",
  render: (request) => addContent(request),
};

const doAddMember: Action = {
  path: "/members/add",
  section: "members",
  permission: "root",
  async run(request) {
    const { form, services } = request;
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
    return {
      kind: "done",
      to: address(`/ui/members/${id}`, { name: settings.name, client: settings.clientUrl }),
      command: addCommand(request, settings.name, urls, learner),
      notice: {
        tone: "ok",
        text: `${learner ? "A learner" : "A voter"} was added: ${id}`,
        body: <p>Start it now, with empty data. It catches up, and this page shows how far it is.</p>,
      },
    };
  },
};

const promoteMember: Page = {
  path: "/members/:id/promote",
  section: "members",
  permission: "root",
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
            { tool: "curl", text: `curl -X POST ${request.origin}/api/v1/members/${shown.id}/promote` },
            {
              tool: "etcdctl",
              text: memberCommand(request, `promote ${shown.id}`),
            },
          ]}
          effect={
            <>
              <p>{`${name} gets a vote. It counts for every write from then on.`}</p>
              {isManaged(view) && (
                <p>In managed mode, a member that joins is promoted automatically when it has caught up.</p>
              )}
              {shown.learner && lag !== undefined && lag > readyEntriesMax && (
                <NoticeBox tone="warn" title={`${name} is ${countOf(lag)} entries behind`}>
                  <p>The leader refuses the promotion until it is in step, and nothing changes then.</p>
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
  path: "/members/:id/promote",
  section: "members",
  permission: "root",
  async run(request) {
    const { services, path, call } = request;
    const shown = memberOf(services.status.view(call), path["id"]);
    const promotion = create(MemberPromoteRequestSchema, { ID: idOf(shown) });
    const { members } = await services.cluster.memberPromote(promotion);
    return {
      kind: "done",
      to: `/ui/members/${shown.id}`,
      notice: { tone: "ok", text: `${nameOf(shown)} votes now. ${votersNow(members)}` },
      command: memberCommand(request, `promote ${shown.id}`),
    };
  },
};

async function removeContent(request: PageRequest, problem?: string): Promise<PageContent> {
  const view = request.services.status.view(request.call);
  const shown = memberOf(view, request.path["id"]);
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
          { tool: "curl", text: `curl -X DELETE ${request.origin}/api/v1/members/${shown.id}` },
          {
            tool: "etcdctl",
            text: memberCommand(request, `remove ${shown.id}`),
          },
        ]}
        effect={
          <>
            {isManaged(view) ? (
              <NoticeBox tone="warn" title={`The intended size stays ${view.managed!.size}`}>
                <p>
                  {`If ${name} is running or starts again, it rejoins with fresh data while the cluster has a free place. To shrink the cluster, `}
                  <a href="/ui/members/scale">scale it</a> instead.
                </p>
              </NoticeBox>
            ) : (
              <p>
                {`${name} leaves for good: its id is never used again, its process ends, and its data is of no further use.`}
              </p>
            )}
            {shown.id === view.leader && (
              <p>{`${name} leads: it hands over first, and there is an election.`}</p>
            )}
            {shown.id === view.self && <p>This page comes from it: go on at another member afterwards.</p>}
            <QuorumChange preview={preview} view={view} />
          </>
        }
      >
        <Field label={`Type ${name} to confirm`} for="confirm" problem={problem}>
          <TextInput
            id="confirm"
            name="confirm"
            mono
            width={20}
            required
            autocomplete="off"
            invalid={problem !== undefined}
          />
        </Field>
      </Confirmed>
    ),
  };
}

const removeMember: Page = {
  path: "/members/:id/remove",
  section: "members",
  permission: "root",
  render: (request) => removeContent(request),
};

const doRemoveMember: Action = {
  path: "/members/:id/remove",
  section: "members",
  permission: "root",
  async run(request: PostRequest) {
    const { services, form, path } = request;
    const shown = memberOf(services.status.view(request.call), path["id"]);
    const name = nameOf(shown);
    if (form.text("confirm")?.trim() !== name) {
      return {
        kind: "page",
        content: await removeContent(request, `This is not ${name}. Nothing was removed.`),
      };
    }
    const removal = create(MemberRemoveRequestSchema, { ID: idOf(shown) });
    const { members } = await services.cluster.memberRemove(removal);
    return {
      kind: "done",
      to: "/ui/members",
      command: memberCommand(request, `remove ${shown.id}`),
      notice: { tone: "ok", text: `${name} was removed. ${votersNow(members)}` },
    };
  },
};

const moveLeader: Page = {
  path: "/members/:id/lead",
  section: "members",
  permission: "root",
  render(request) {
    const view = request.services.status.view(request.call);
    const shown = memberOf(view, request.path["id"]);
    const name = nameOf(shown);
    const leader = view.members.find(({ id }) => id === view.leader);
    const leaderUrl = leader?.clientUrls[0] ?? request.origin;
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
            { tool: "curl", text: `curl -X POST ${leaderUrl}/api/v1/members/${shown.id}/lead` },
            { tool: "etcdctl", text: `etcdctl --endpoints ${leaderUrl} move-leader ${shown.id}` },
          ]}
          effect={
            <>
              <Panel>
                <p>
                  {leader === undefined
                    ? "There is no leader that could hand over."
                    : `${nameOf(leader)} hands over to ${name} and follows it. The quorum stays as it is.`}
                </p>
                <p class="muted">
                  Writes wait for a moment, usually less than 0.1 s. None that was acknowledged is lost.
                </p>
              </Panel>
              {!isFresh(shown) && (
                <NoticeBox tone="warn" title={`${name} does not answer`}>
                  <p>The leader will refuse, and go on leading.</p>
                </NoticeBox>
              )}
              {shown.learner && (
                <NoticeBox tone="warn" title={`${name} is a learner`}>
                  <p>Only voters can lead: promote it first.</p>
                </NoticeBox>
              )}
              {lag > readyEntriesMax && (
                <NoticeBox tone="warn" title={`${name} is ${countOf(lag)} entries behind`}>
                  <p>It has to catch up first; if that takes too long, the leader goes on leading.</p>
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
  path: "/members/:id/lead",
  section: "members",
  permission: "root",
  async run({ services, path, call }) {
    const shown = memberOf(services.status.view(call), path["id"]);
    await services.overview.moveLeader(idOf(shown));
    // `etcdctl move-leader` needs the current leader among its endpoints, so all reachable voters are listed.
    const endpoints = services.status
      .view(call)
      .members.filter((one) => !one.learner && !isSilent(one))
      .flatMap(({ clientUrls }) => clientUrls.slice(0, 1));
    return {
      command: `etcdctl --endpoints ${shellQuoted(endpoints.join(","))} move-leader ${shown.id}`,
      kind: "done",
      to: `/ui/members/${shown.id}`,
      notice: { tone: "ok", text: `${nameOf(shown)} leads` },
    };
  },
};

/**
 * Describes the voter count and quorum after a membership change. Pass the `members` of the RPC response, because this
 * member may not have applied the change yet.
 */
function votersNow(members: readonly { readonly isLearner: boolean }[]): string {
  const voters = members.filter(({ isLearner }) => !isLearner).length;
  return `${plural(voters, "voter")}, ${Math.floor(voters / 2) + 1} needed to write.`;
}

export const membershipPages: readonly Page[] = [addMember, promoteMember, removeMember, moveLeader];
export const membershipActions: readonly Action[] = [
  doAddMember,
  doPromoteMember,
  doRemoveMember,
  doMoveLeader,
];
