/** @jsxImportSource #console */
/** Pages that scale, pause and resume a managed cluster. Each first shows its effect. */
import { refuse } from "../../base/errors";
import { plural } from "../../base/text/format";
import type { Losses } from "../../service/managed/managed";
import {
  clusterSizeMax,
  downWarning,
  type ManagedState,
  type ScalePlan,
  sizeWarnings,
} from "../../service/managed/state";
import type { ClusterView } from "../../service/status/cluster-status";
import { type Preview, quorumView } from "../../service/status/overview";
import { Empty, NoticeBox } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { Confirmed } from "../components/confirmed";
import { QueryForm, TextField } from "../components/form";
import { QuorumChange } from "../components/quorum";
import type { Html } from "../html";
import { succeeded } from "../outcome";
import type { Action, Page, PageContent, PageRequest } from "../page";
import { isFresh } from "../../service/status/member-state";
import { stripTarget } from "../shell";
import { nameOf, plainText } from "../words";
import { keelson } from "./keys/commands";
import { isManaged, PausedNotice, StartCommands, Waiting } from "./managed";
import { checkConfirmation, checkEffect, Entered, nothingToDo, ShownEffect, trail } from "./member-previews";
import { removalWaitMs, removedContent } from "./own-removal";

const back = "/ui/members";
const route = { section: "members", permission: "root" } as const;

export function notManaged(title: string): PageContent {
  const body = (
    <Empty title="Managed mode is not active on this member.">
      <p>Start all members with --peers to enable automatic scaling and repair.</p>
      <LinkButton href="/ui/help/members">Open the manual</LinkButton>
    </Empty>
  );
  return { title, trail, body };
}

function sizeOf(text: string): number | undefined {
  const size = /^\d{1,2}$/.test(text.trim()) ? Number(text) : 0;
  return size >= 1 && size <= clusterSizeMax ? size : undefined;
}

const isWrong = (typed: string | undefined): boolean => typed !== undefined && sizeOf(typed) === undefined;

/** The quorum before and after. Members that are still to join are assumed to answer. */
export function quorumPreview(
  view: ClusterView,
  { size, previousSize, removes, losses }: Pick<ScalePlan, "size" | "previousSize" | "removes"> & Losses,
): Preview {
  const voters = view.members.filter(({ learner }) => !learner);
  const staying = voters.filter(({ name, id }) => !removes.includes(name || id));
  const joining = Array.from({ length: Math.max(0, size - staying.length) }, () => "new");
  const canVote = (member: (typeof voters)[number]) => isFresh(member) && member.status?.isFenced !== true;
  const quorumOf = (members: typeof voters, more: readonly string[]) =>
    quorumView(
      [...members.map(({ id }) => id), ...more],
      [...members.filter(canVote).map(({ id }) => id), ...more],
    );
  const [before, after] = [quorumOf(voters, []), quorumOf(staying, joining)];
  const down = staying.filter((member) => !canVote(member)).map(nameOf);
  // `QuorumChange` has its own remark about growing to an even size.
  const problems =
    after.voters.length > before.voters.length || size === previousSize
      ? []
      : sizeWarnings(size, previousSize);
  if (after.spare < 0) problems.unshift(`The change would wait until ${down.join(", ")} can be reached.`);
  else if (down.length > 0) problems.unshift(downWarning(down));
  return { before, after, needed: [], problems: [...problems, ...losses.map((text) => plainText(text))] };
}

/** The parts of a plan that the user confirms. */
export function effectOf(plan: Omit<ScalePlan, "adds"> & { readonly removesFirst?: boolean }): object {
  return [plan.previousSize, plan.size, plan.removes, plan.removesFirst, plan.isPaused];
}

function ScaleEffect({
  request,
  view,
  plan,
}: {
  readonly request: PageRequest;
  readonly view: ClusterView;
  readonly plan: ScalePlan & Losses;
}): Html {
  const { managed } = request.services;
  const start = managed.newMembers(plan.size);
  const { removes, adds, isPaused } = plan;
  const leaving = view.members.filter(({ name, id }) => removes.includes(name || id));
  const down = view.members.filter((member) => !isFresh(member) && !leaving.includes(member));
  return (
    <>
      {removes.length > 0 && (
        <p>
          {`Removes ${plainText(removes.join(", "))}. Stop a member only after it has left the member list. `}
          {leaving.some(({ id }) => id === view.leader) && "Leadership is transferred first. "}
          {leaving.some(({ id }) => id === view.self) && "The member serving this page will be removed."}
        </p>
      )}
      {adds > 0 && view.deployment !== "helm" && (
        <>
          <p>{`Start ${plural(adds, "more member")}, before or after you scale. Each joins as a learner and is promoted automatically.`}</p>
          <StartCommands start={start} />
        </>
      )}
      {removes.length === 0 && adds === 0 && <p>No member is added or removed.</p>}
      {isPaused && <PausedNotice />}
      <QuorumChange preview={quorumPreview(view, plan)} view={view} />
      {managed.canChooseMembers && removes.length > 0 && down.length > 0 && (
        <div class="actions">
          {down.map((member) => (
            <LinkButton
              href={`/ui/members/${member.id}/remove`}
            >{`Remove ${nameOf(member)} instead`}</LinkButton>
          ))}
        </div>
      )}
      {view.deployment === "helm" && (
        <NoticeBox tone="warn" title={`Set the Helm value replicas to ${plan.size} instead`}>
          <p>The next Helm upgrade resets the size to that value.</p>
        </NoticeBox>
      )}
    </>
  );
}

function ScaleForm({ size, typed }: { readonly size: number; readonly typed: string | undefined }): Html {
  return (
    <div class="narrow-page">
      <QueryForm action="/members/scale">
        <TextField
          label="Intended size"
          name="size"
          width={4}
          required
          value={typed ?? size}
          problem={isWrong(typed) ? `Enter an integer from 1 to ${clusterSizeMax}.` : undefined}
          help={`Currently ${size}. Scaling down removes the members whose names sort last.`}
        />
        <Button kind="primary">Preview</Button>
      </QueryForm>
    </div>
  );
}

/** `typed` is the size that the reader has entered, if any. */
export async function scaleContent(request: PageRequest, typed: string | undefined): Promise<PageContent> {
  const title = "Scale cluster";
  const view = request.services.status.view(request.call);
  if (!isManaged(view)) return notManaged(title);
  const size = sizeOf(typed ?? "");
  if (size === undefined || request.query.has("edit"))
    return {
      title,
      trail,
      status: isWrong(typed) ? 422 : 200,
      body: <ScaleForm size={view.managed!.size!} typed={typed} />,
    };
  const plan = await request.services.managed.plan(size);
  if (size === plan.previousSize && plan.removes.length === 0)
    return nothingToDo(title, `The intended size is already ${size}.`);
  const facts = { "Intended size": `${size}, currently ${plan.previousSize}` };
  const body = (
    <Confirmed
      request={request}
      action="/members/scale"
      verb={`Scale to ${size}`}
      danger={plan.removes.length > 0}
      back={back}
      commands={[
        keelson(request, `scale ${size}`),
        { tool: "curl", text: `curl -X PUT ${request.origin}/api/v1/managed/size --json '{"size":${size}}'` },
      ]}
      effect={[
        <Entered facts={facts} path="/members/scale" fields={{ size }} />,
        <ScaleEffect request={request} view={view} plan={plan} />,
      ]}
    >
      <input type="hidden" name="size" value={size} />
      <ShownEffect of={effectOf(plan)} />
      {plan.removes.length > 0 && (
        <TextField label={`Type ${size} to confirm`} name="confirm" width={4} required />
      )}
    </Confirmed>
  );
  return { title, trail, body, liveFrom: stripTarget };
}

const scalePage: Page = {
  ...route,
  path: "/members/scale",
  memory: "small",
  render: (request) => scaleContent(request, request.query.text("size")),
};

const scaleAction: Action = {
  ...route,
  path: "/members/scale",
  memory: "small",
  async run(request) {
    const { form, services } = request;
    const size = sizeOf(form.text("size") ?? "");
    if (size === undefined) throw refuse("badClusterSize");
    const plan = await services.managed.plan(size);
    const { removes, isPaused } = plan;
    checkEffect(request, effectOf(plan));
    if (removes.length > 0) checkConfirmation(request, String(size));
    const view = services.status.view(request.call);
    const members = view.members.filter(({ id, name }) => !removes.includes(name || id));
    const outcome = succeeded(back, `Intended size set to ${size}`, keelson(request, `scale ${size}`));
    await services.managed.scale(size);
    const isLeaving = !isPaused && !members.some(({ id }) => id === view.self);
    if (!isLeaving || !(await services.overview.isRemovedWithin(removalWaitMs))) return outcome;
    const staying = [...members, ...view.members.filter(({ id }) => id === view.self)];
    return {
      ...outcome,
      lastPage: removedContent(request, { ...view, members: staying }, `The intended size is ${size}.`),
    };
  },
};

const switches = {
  pause: {
    title: "Pause managed mode",
    done: "Managed mode paused",
    effect:
      "No member is repaired, added, promoted or removed until you resume. Clients and elections are not affected.",
  },
  resume: {
    title: "Resume managed mode",
    done: "Managed mode resumed",
    effect: "Repairs and scaling continue immediately.",
  },
} as const;
const verbs = ["pause", "resume"] as const;

function resumeEffectOf({ size, members }: ManagedState) {
  return { size, leaving: members.filter(({ state }) => state === "leaving").map(({ name }) => name) };
}

function ResumeEffect({ managed }: { readonly managed: ManagedState }): Html {
  const { leaving } = resumeEffectOf(managed);
  return (
    <>
      {leaving.length > 0 && (
        <NoticeBox
          tone="warn"
          title={`Scaling to ${managed.size} removes ${plainText(leaving.join(", "))}`}
        />
      )}
      <Waiting managed={managed} />
    </>
  );
}

const switchPage = (verb: (typeof verbs)[number]): Page => ({
  ...route,
  path: `/members/${verb}`,
  memory: "small",
  render(request) {
    const { title, effect } = switches[verb];
    const view = request.services.status.view(request.call);
    if (!isManaged(view)) return notManaged(title);
    if (view.managed!.isPaused === (verb === "pause"))
      return nothingToDo(
        title,
        verb === "pause" ? "Managed mode is already paused." : "Managed mode is not paused.",
      );
    const body = (
      <Confirmed
        request={request}
        action={`/members/${verb}`}
        verb={title}
        back={back}
        commands={[
          keelson(request, `managed ${verb}`),
          { tool: "curl", text: `curl -X POST ${request.origin}/api/v1/managed/${verb}` },
        ]}
        effect={
          <>
            <p>{effect}</p>
            {verb === "resume" && <ResumeEffect managed={view.managed!} />}
          </>
        }
      >
        {verb === "resume" && <ShownEffect of={resumeEffectOf(view.managed!)} />}
      </Confirmed>
    );
    return { title, trail, body };
  },
});

const switchAction = (verb: (typeof verbs)[number]): Action => ({
  ...route,
  path: `/members/${verb}`,
  memory: "small",
  async run(request) {
    if (verb === "resume") checkEffect(request, resumeEffectOf(await request.services.managed.read()));
    await request.services.managed.setPaused(verb === "pause");
    const command = keelson(request, `managed ${verb}`).text;
    return { kind: "done", to: back, command, notice: { tone: "ok", text: switches[verb].done } };
  },
});

export const scalePages: readonly Page[] = [scalePage, ...verbs.map(switchPage)];
export const scaleActions: readonly Action[] = [scaleAction, ...verbs.map(switchAction)];
