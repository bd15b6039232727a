/** @jsxImportSource #console */
/**
 * Guides the user through replacing a dead member, from removing it until its replacement is a voter.
 * All state is in the URL or the cluster, so the page can be reloaded or opened on another member.
 */
import { create } from "@bufbuild/protobuf";
import { MemberListRequestSchema, MemberRemoveRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { MemberView } from "../../service/status/cluster-status";
import { Problem } from "../../api/http/problem";
import { NoticeBox } from "../components/boxes";
import { Button } from "../components/button";
import { ConfirmName } from "../components/confirmed";
import { Form, TextField } from "../components/form";
import { Live } from "../components/live";
import { QuorumChange } from "../components/quorum";
import { Step } from "../components/steps";
import { Commands } from "../components/values";
import type { Action, Page, PageContent, PageRequest } from "../page";
import { address, type Query } from "../query";
import { checkFields } from "../refusal";
import { isFresh } from "../../service/status/member-state";
import { nameOf, plainText } from "../words";
import { JoinSteps } from "./join-steps";
import { isManaged } from "./managed";
import { memberOf } from "./member";
import { MemberStateWords } from "./members";
import { changeContent, runChange } from "./member-change";
import { idOf, memberCommand } from "./member-commands";
import { checkConfirmation, trail } from "./member-previews";
import { clientUrlsOf, type NewMember, newMemberOf, problemsOf } from "./new-member";
import { OwnConsoleNotice } from "./own-removal";

const route = {
  path: "/members/:id/replace",
  section: "members",
  permission: "root",
  memory: "small",
} as const;

const successorOf = (given: Pick<Query, "text">): NewMember =>
  newMemberOf(given.text("name"), given.text("peer"), given.text("client"));

async function beforeRemoval(request: PageRequest, old: MemberView): Promise<PageContent> {
  const { services, call } = request;
  const view = services.status.view(call);
  const name = nameOf(old);
  const preview = await services.overview.preview({ kind: "remove", id: idOf(old) });
  const isSelf = old.id === view.self;
  const next = {
    name: old.name || old.expectedName,
    peer: old.peerUrls.join(),
    client: clientUrlsOf(view, old),
  };
  const field = (label: string, id: keyof NewMember) => (
    <TextField label={label} name={id} mono required width={id === "name" ? 10 : 26} value={next[id]} />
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
          {isSelf && (
            <OwnConsoleNotice request={request} view={view} path={`/ui/members/${old.id}/replace`} />
          )}
          {isFresh(old) && (
            <NoticeBox tone="warn" title={`${name} is still reachable`}>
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
            <ConfirmName name={name} />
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
    if (!query.has("peer") || isListed()) return beforeRemoval(request, memberOf(view, path["id"]));
    const next = successorOf(query);
    const [problem] = Object.values(problemsOf(next, []));
    if (problem !== undefined) throw new Problem("bad-parameter", problem);
    // With the old data directory, the replacement would start with the removed member's identity.
    const dataDirectory = `${next.name}-${path["id"]!.slice(0, 4)}.keelson`;
    return {
      title: `Replace ${plainText(query.text("old") ?? next.name)}`,
      trail,
      body: (
        <Live id="steps" as="div" still>
          <Step number={1} title="Remove the old member" state="done" />
          <JoinSteps request={request} view={view} next={next} first={2} dataDirectory={dataDirectory} />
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
    if (old.id === view.self)
      throw new Problem("conflict", `${name} serves this page, so it cannot replace itself.`, {
        fix: "Open the console on another member.",
      });
    checkFields(
      problemsOf(
        next,
        view.members.filter((member) => member !== old),
      ),
    );
    checkConfirmation(request, name);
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
