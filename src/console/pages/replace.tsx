/** @jsxImportSource #console */
/**
 * Guides the user through replacing a dead member, from removing it until its replacement is a voter.
 * All state is in the URL or the cluster, so the page can be reloaded or opened on another member.
 */
import { create } from "@bufbuild/protobuf";
import { MemberListRequestSchema, MemberRemoveRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { Problem } from "../../api/http/problem";
import { NoticeBox } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { ConfirmName } from "../components/confirmed";
import { Form, TextField } from "../components/form";
import { JoinCommands } from "../components/join";
import { Live } from "../components/live";
import { QuorumChange } from "../components/quorum";
import { Step } from "../components/steps";
import { Commands } from "../components/values";
import type { Html } from "../html";
import type { Action, Page, PageContent, PageRequest } from "../page";
import { address, type Query } from "../query";
import { plural } from "../../base/text/format";
import { isFresh } from "../../service/status/member-state";
import { lagOf, nameOf, plainText } from "../words";
import { isManaged } from "./managed";
import { memberOf } from "./member";
import { Feed, MemberStateWords } from "./members";
import { changeContent, runChange } from "./member-change";
import { memberCommand } from "./member-commands";
import { idOf, peerUrlsOf, newMemberSettings, newMemberProblems } from "./membership";

const route = {
  path: "/members/:id/replace",
  section: "members",
  permission: "root",
  memory: "small",
} as const;
const trail = [{ text: "Members", href: "/ui/members" }];

type Successor = Readonly<Record<"name" | "peer" | "client", string>>;
type Problems = Partial<Record<keyof Successor | "confirm", string | undefined>>;

function successorOf(given: Pick<Query, "text">): Successor {
  const [name = "", peer = "", client = ""] = ["name", "peer", "client"].map((field) =>
    given.text(field)?.trim(),
  );
  return { name, peer: peerUrlsOf(peer).urls.join(","), client: peerUrlsOf(client).urls.join(",") };
}

function problemsOf({ name, peer, client }: Successor, others: readonly MemberView[]): Problems {
  const owner = memberAt(peer, others);
  return {
    name: name === "" ? "Enter a name." : newMemberProblems({ members: others }, name, "").name,
    peer: owner === undefined ? peerUrlsOf(peer).problem : `${nameOf(owner)} already uses this URL.`,
    client: client === "" ? "Enter the new member's client URL." : peerUrlsOf(client).problem,
  };
}

function memberAt(urls: string, members: readonly MemberView[]): MemberView | undefined {
  const hostOf = (url: string): string => URL.parse(url)?.host ?? url;
  const wanted = new Set(urls.split(",").map(hostOf));
  return members.find(({ peerUrls }) => peerUrls.some((url) => wanted.has(hostOf(url))));
}

async function beforeRemoval(
  request: PageRequest,
  old: MemberView,
  next: Successor,
  problems: Problems = {},
): Promise<PageContent> {
  const { services, call } = request;
  const view = services.status.view(call);
  const name = nameOf(old);
  const preview = await services.overview.preview({ kind: "remove", id: idOf(old) });
  const isSelf = old.id === view.self;
  const field = (label: string, id: keyof Successor) => (
    <TextField
      label={label}
      name={id}
      mono
      required
      width={id === "name" ? 10 : 26}
      value={next[id]}
      problem={problems[id]}
    />
  );
  return {
    title: `Replace ${name}`,
    trail,
    body: (
      <div class="narrow-page">
        <Step number={1} title={`Remove ${name}`}>
          <Live id="old" as="p" still>
            <MemberStateWords member={old} view={view} />
          </Live>
          {isFresh(old) && (
            <NoticeBox
              tone="warn"
              title={
                isSelf
                  ? `This page is served by ${name}: open the console on another member`
                  : `${name} is still reachable`
              }
            >
              <p>If its data is intact, it is safer to add the new member before removing this one.</p>
            </NoticeBox>
          )}
          <p class="muted">
            The old member is removed first, because a failed member still counts toward quorum. Its ID and
            data are never reused.
          </p>
          <QuorumChange preview={preview} view={view} />
          <Form request={request} action={`/members/${old.id}/replace`}>
            <div class="form inline fields">
              {[field("New name", "name"), field("New peer URL", "peer"), field("New client URL", "client")]}
            </div>
            <ConfirmName name={name} problem={problems.confirm} />
            <Button
              kind={preview.refusal === undefined ? "danger" : "secondary"}
              reason={isSelf ? "Open the console on another member" : undefined}
            >{`Remove ${name} and continue`}</Button>
          </Form>
          <Commands of={[memberCommand(request, "remove", old)]} />
        </Step>
        <Step number={2} title="Start the new member" state="later" />
        <Step number={3} title="Wait for it to catch up" state="later" />
      </div>
    ),
  };
}

function Progress({
  request,
  view,
  next,
}: {
  readonly request: PageRequest;
  readonly view: ClusterView;
  readonly next: Successor;
}): Html {
  const oldId = request.path["id"]!;
  const joined = memberAt(
    next.peer,
    view.members.filter(({ id }) => id !== oldId),
  );
  const runs = joined !== undefined && isFresh(joined);
  const votes = runs && !joined.learner;
  const voters = view.members.filter(({ learner }) => !learner);
  // Suggest a new data directory. With the old one, the replacement would start with the removed member's identity.
  const memberAddress = {
    peerUrl: next.peer,
    clientUrl: next.client,
    dataDirectory: `${next.name}-${oldId.slice(0, 4)}.keelson`,
  };
  return (
    <>
      <Step number={1} title="Remove the old member" state="done" />
      <Step number={2} title="Start the new member" state={runs ? "done" : "now"}>
        {!runs && (
          <>
            <p class="muted">Run this command on the new member's machine, with an empty data directory.</p>
            <JoinCommands view={view} request={request} names={[next.name]} memberAddress={memberAddress} />
          </>
        )}
      </Step>
      <Step
        number={3}
        title="Wait for it to catch up"
        state={votes ? "done" : joined === undefined ? "later" : "now"}
      >
        {joined === undefined && (
          <p class="muted">The member joins as a learner and is promoted automatically.</p>
        )}
        {joined !== undefined && !votes && (
          <p>
            Replication: <Feed member={joined} view={view} />. Lag: {lagOf(joined)}
          </p>
        )}
        {votes && (
          <>
            <p role="status">{`${nameOf(joined)} has caught up and was promoted. ${voters.filter(isFresh).length} of ${plural(voters.length, "voting member")} are reachable.`}</p>
            <p>
              <LinkButton href="/ui/members" kind="primary">
                Back to Members
              </LinkButton>
            </p>
          </>
        )}
      </Step>
    </>
  );
}

/** In managed mode, the leader replaces a member that holds a place. */
function managedMember({ services, path, call }: PageRequest): MemberView {
  const old = memberOf(services.status.view(call), path["id"]);
  if (services.managed.nameOf(old.id) !== undefined) return old;
  throw new Problem("conflict", `${nameOf(old)} was added outside managed mode.`, {
    fix: "Remove it, and then add the new member.",
  });
}

export const replaceMember: Page = {
  ...route,
  live: true,
  async render(request) {
    const { services, query, path, call } = request;
    if (isManaged(services.status.view(call)))
      return changeContent(request, {
        verb: "replace",
        old: managedMember(request),
        name: query.text("name"),
      });
    const isListed = () => services.status.view(call).members.some(({ id }) => id === path["id"]);
    // The leader has confirmed the removal, but this member may not have applied it yet. A linearizable read waits
    // until it has.
    if (query.has("peer") && isListed())
      await services.cluster.memberList(create(MemberListRequestSchema, { linearizable: true }));
    const view = services.status.view(call);
    if (!query.has("peer") || isListed()) {
      const old = memberOf(view, path["id"]);
      const { name, clientUrl } = newMemberSettings(view, old.peerUrls, old.name, old.clientUrls.join(","));
      return beforeRemoval(request, old, { name, peer: old.peerUrls.join(","), client: clientUrl });
    }
    const next = successorOf(query);
    const problem = Object.values(problemsOf(next, [])).find(Boolean);
    if (problem !== undefined) throw new Problem("bad-parameter", problem);
    return {
      title: `Replace ${plainText(query.text("old") ?? next.name)}`,
      trail,
      body: (
        <Live id="steps" as="div" still>
          <Progress request={request} view={view} next={next} />
        </Live>
      ),
    };
  },
};

export const doReplaceMember: Action = {
  ...route,
  async run(request) {
    const { services, form, path, call } = request;
    const view = services.status.view(call);
    if (isManaged(view))
      return runChange(request, {
        verb: "replace",
        old: managedMember(request),
        name: form.text("name") ?? "",
      });
    const old = memberOf(view, path["id"]);
    const name = nameOf(old);
    const next = successorOf(form);
    const problems = problemsOf(
      next,
      view.members.filter((member) => member !== old),
    );
    if (form.text("confirm")?.trim() !== name)
      problems.confirm = `The name does not match ${name}. Nothing was removed.`;
    if (old.id === view.self || Object.values(problems).some(Boolean)) {
      return {
        kind: "page",
        content: { ...(await beforeRemoval(request, old, next, problems)), status: 422 },
      };
    }
    const removal = memberCommand(request, "remove", old);
    await services.cluster.memberRemove(create(MemberRemoveRequestSchema, { ID: idOf(old) }));
    return {
      kind: "done",
      to: address(`/ui/members/${old.id}/replace`, { ...next, old: name }),
      notice: { tone: "ok", text: `${name} was removed for replacement` },
      command: `${removal.text}\n# Then start ${next.name} on its machine with --join.`,
    };
  },
};
