/** @jsxImportSource #console */
/** Adds a member: first the form, and then either its preview or the steps of an automatic join. */
import { create } from "@bufbuild/protobuf";
import { Problem } from "../../api/http/problem";
import { hex16 } from "../../base/ids";
import { MemberAddRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ClusterView } from "../../service/status/cluster-status";
import { Button } from "../components/button";
import { Confirmed } from "../components/confirmed";
import { Hidden, QueryForm, TextField } from "../components/form";
import { Live } from "../components/live";
import { QuorumChange } from "../components/quorum";
import { type Command, shellQuoted } from "../components/values";
import type { Html } from "../html";
import type { Action, Page, PageContent, PageRequest } from "../page";
import { address, type Query } from "../query";
import { stripTarget } from "../shell";
import { freeNames, nameOf, plainText } from "../words";
import { JoinSteps } from "./join-steps";
import { isManaged } from "./managed";
import { changeContent, runChange } from "./member-change";
import { ctlCommand } from "./member-commands";
import { Entered, nothingToDo, trail } from "./member-previews";
import {
  defaultClientUrl,
  memberAt,
  type NewMember,
  newMemberOf,
  peerUrlsOf,
  problemsOf,
} from "./new-member";
import { scaleContent } from "./scale";

const route = { path: "/members/add", section: "members", permission: "root", memory: "small" } as const;
const title = "Add member";

const kinds = {
  learner: ["Learner", "does not affect quorum until you promote it"],
  join: ["Join automatically", "a learner that is promoted once it has caught up"],
  voter: ["Voting member", "counts toward quorum immediately"],
} as const;

interface Addition extends NewMember {
  readonly kind: keyof typeof kinds;
}

function additionOf(view: ClusterView, given: Pick<Query, "text">): Addition {
  const [peer = "", kind] = [given.text("url"), given.text("kind")];
  const client = given.text("client")?.trim() || defaultClientUrl(view, peerUrlsOf(peer).urls);
  return {
    ...newMemberOf(given.text("name") ?? freeNames(view, 1)[0], peer, client),
    kind: kind === "voter" || kind === "join" ? kind : "learner",
  };
}

const fieldsOf = ({ peer, name, client, kind }: Addition) => ({ url: peer, name, client, kind });

function addCommand(request: PageRequest, { name, peer, kind }: Addition): Command {
  const words = `member add ${name} --peer-urls ${shellQuoted(peer)}`;
  return ctlCommand(request, kind === "voter" ? words : `${words} --learner`);
}

function formContent({ query }: PageRequest, next: Addition, problems: Partial<NewMember>): PageContent {
  const body = (
    <div class="narrow-page">
      <QueryForm action={route.path}>
        <TextField
          label="Peer URL"
          name="url"
          problem={problems.peer}
          help="The URL that other members connect to. Separate multiple URLs with commas."
          mono
          width={36}
          value={query.text("url")}
          placeholder="http://db-4:2380"
          required
          autocomplete="on"
        />
        <TextField
          label="Name"
          name="name"
          problem={problems.name}
          mono
          width={16}
          value={next.name}
          required
        />
        <TextField
          label="Client URL"
          name="client"
          problem={problems.client}
          help="The URL that clients connect to. Default: port 2379 on the host of the peer URL."
          mono
          width={36}
          value={query.text("client")}
        />
        <fieldset class="choices">
          <legend>Add as</legend>
          {Object.entries(kinds).map(([kind, [label, effect]]) => (
            <label class="checkbox">
              <input type="radio" name="kind" value={kind} checked={kind === next.kind} />
              <span>
                {label} <span class="muted">– {effect}</span>
              </span>
            </label>
          ))}
        </fieldset>
        <Button kind="primary">Preview</Button>
      </QueryForm>
    </div>
  );
  return { title, trail, status: Object.keys(problems).length === 0 ? 200 : 422, body };
}

function AdditionFacts({ of }: { readonly of: Addition }): Html {
  const facts = {
    Name: <code>{of.name}</code>,
    "Peer URL": <code>{plainText(of.peer)}</code>,
    "Client URL": <code>{plainText(of.client)}</code>,
    "Add as": kinds[of.kind][0],
  };
  return <Entered facts={facts} path={route.path} fields={fieldsOf(of)} />;
}

async function previewContent(request: PageRequest, view: ClusterView, next: Addition): Promise<PageContent> {
  const added = { peerUrls: next.peer.split(","), learner: next.kind !== "voter" };
  const preview = await request.services.overview.preview({ kind: "add", ...added });
  const body = (
    <Confirmed
      request={request}
      action={route.path}
      verb={added.learner ? "Add learner" : "Add voting member"}
      back="/ui/members"
      refused={preview.refusal !== undefined}
      effect={[<AdditionFacts of={next} />, <QuorumChange preview={preview} view={view} />]}
      commands={[
        addCommand(request, next),
        {
          tool: "curl",
          text: `curl ${request.origin}/api/v1/members --json ${shellQuoted(JSON.stringify(added))}`,
        },
      ]}
    >
      <Hidden fields={fieldsOf(next)} />
    </Confirmed>
  );
  return { title, trail, body, liveFrom: stripTarget };
}

export const addMember: Page = {
  ...route,
  live: true,
  render(request) {
    const { services, query } = request;
    const view = services.status.view(request.call);
    if (isManaged(view)) {
      return services.managed.canChooseMembers
        ? changeContent(request, { verb: "add", name: query.text("name") })
        : scaleContent(request, String(view.managed!.size! + 1));
    }
    const next = additionOf(view, query);
    if (!query.has("url") || query.has("edit")) return formContent(request, next, {});
    // A joining member has no name until it has caught up.
    const added = memberAt(
      next,
      view.members.filter(({ name, expectedName }) => (name || (expectedName ?? next.name)) === next.name),
    );
    const problems = problemsOf(
      next,
      view.members.filter((member) => member !== added),
    );
    if (Object.keys(problems).length > 0) return formContent(request, next, problems);
    if (next.kind === "join") {
      const body = (
        <Live id="steps" as="div" class="narrow-page" still>
          {added === undefined && <AdditionFacts of={next} />}
          <JoinSteps request={request} view={view} next={next} first={1} />
        </Live>
      );
      return { title: `Add ${next.name}`, trail, body };
    }
    if (added === undefined) return previewContent(request, view, next);
    const link = { text: `Open ${nameOf(added)}`, href: `/ui/members/${added.id}` };
    return nothingToDo(title, `${nameOf(added)} has already been added.`, link);
  },
};

export const doAddMember: Action = {
  ...route,
  async run(request) {
    const { form, services } = request;
    const view = services.status.view(request.call);
    if (isManaged(view)) return runChange(request, { verb: "add", name: form.text("name") ?? "" });
    const next = additionOf(view, form);
    const [problem] = Object.values(problemsOf(next, view.members));
    if (problem !== undefined) throw new Problem("bad-parameter", problem);
    const isLearner = next.kind !== "voter";
    const { member } = await services.cluster.memberAdd(
      create(MemberAddRequestSchema, { peerURLs: next.peer.split(","), isLearner }),
    );
    // A follower can get the leader's response before applying the change. Wait, or the new member's page would show
    // "Not found".
    await services.browser.confirm();
    services.status.expect(member!.ID, next.name, next.client);
    return {
      kind: "done",
      // With these query parameters, the page can show the full start command even after this member restarts.
      to: address(`/ui/members/${hex16(member!.ID)}`, { name: next.name, client: next.client }),
      command: addCommand(request, next).text,
      notice: {
        tone: "ok",
        text: `${kinds[isLearner ? "learner" : "voter"][0]} ${next.name} was added`,
        body: (
          <p>Start the member with an empty data directory. This page shows its progress as it catches up.</p>
        ),
      },
    };
  },
};
