/** @jsxImportSource #console */
/**
 * Follows an addition, replacement or removal in managed mode. All state is in the URL or the cluster, so the page can
 * be opened on any member.
 */
import { Problem } from "../../api/http/problem";
import { plural } from "../../base/text/format";
import type { MachineTask } from "../../service/managed/machine-tasks";
import type { NamedChange } from "../../service/managed/state";
import type { ClusterView } from "../../service/status/cluster-status";
import { isFresh } from "../../service/status/member-state";
import { Empty } from "../components/boxes";
import { LinkButton } from "../components/button";
import { Live } from "../components/live";
import { ProseParagraph } from "../components/prose";
import { Step } from "../components/steps";
import { Commands, CommandsSection } from "../components/values";
import type { Child, Html } from "../html";
import type { Page, PageRequest } from "../page";
import { address } from "../query";
import { lagOf, plainText } from "../words";
import { curl, keelson } from "./keys/commands";
import { isManaged, PausedNotice, progressAddress, Waiting } from "./managed";
import { Feed } from "./members";
import { OwnConsoleNotice } from "./own-removal";
import { notManaged } from "./scale";

export function changeTitle({ add, remove }: NamedChange): string {
  if (add === undefined || remove === undefined) return plainText(add ? `Add ${add}` : `Remove ${remove}`);
  return plainText(add === remove ? `Replace ${remove}` : `Replace ${remove} with ${add}`);
}

export function Tasks({ of }: { readonly of: readonly MachineTask[] }): Html {
  return (
    <>
      {of.map(({ text, command }) => (
        <div class="stack">
          <ProseParagraph text={text} />
          {command !== undefined && <Commands title="" of={[{ tool: "shell", text: command }]} />}
        </div>
      ))}
    </>
  );
}

interface Stage {
  readonly title: string;
  readonly isDone: boolean;
  /** Shown while this is the first stage that is not done. */
  readonly body: Child;
}

/** Undefined if the cluster knows of no such change. */
function stagesOf(request: PageRequest, view: ClusterView, change: NamedChange): Stage[] | undefined {
  const { add, remove } = change;
  const { managed } = request.services;
  const { members: places, expected, excluded } = view.managed!;
  const pending = expected.find(({ name }) => name === add);
  const hasPlace = (wanted: string) => places.some(({ name }) => name === wanted);
  const isRemoval = remove !== undefined && remove !== add;
  if (add !== undefined && (excluded.includes(add) || (pending === undefined && !hasPlace(add))))
    return undefined;
  if (isRemoval && !excluded.includes(remove) && pending?.replaces !== remove) return undefined;
  const { start, finish } = managed.tasksOf(change);
  const stages: Stage[] = [];
  if (add !== undefined) {
    const joined = view.members.find(
      ({ id }) => id !== request.query.text("id") && managed.nameOf(id) === add,
    );
    const cancel = pending !== undefined && (
      <p>
        <LinkButton href={address("/ui/members/cancel", { name: add })}>Cancel addition</LinkButton>
      </p>
    );
    stages.push(
      { title: `Start ${add}`, isDone: joined !== undefined, body: [<Tasks of={start} />, cancel] },
      {
        title: `Wait for ${add} to catch up`,
        isDone: joined?.learner === false,
        body: [
          joined && (
            <p>
              Replication: <Feed member={joined} view={view} />. Lag: {lagOf(joined)}
            </p>
          ),
          cancel,
        ],
      },
    );
  }
  if (isRemoval) {
    const body = (
      <p>{`The leader is removing ${plainText(remove)}. If it is running, do not stop it yet.`}</p>
    );
    stages.push({ title: `Remove ${remove}`, isDone: !hasPlace(remove), body });
  }
  const voters = view.members.filter(({ learner }) => !learner);
  const result = [
    add !== undefined && `${add} is a voting member.`,
    isRemoval && `${remove} was removed, and cannot rejoin until you add it again.`,
    `Reachable: ${voters.filter(isFresh).length} of ${plural(voters.length, "voting member")}.`,
  ];
  const body = (
    <>
      <p role="status">{plainText(result.filter(Boolean).join(" "))}</p>
      <Tasks of={finish} />
      <p>
        <LinkButton href="/ui/members" kind="primary">
          Back to Members
        </LinkButton>
      </p>
    </>
  );
  return [...stages, { title: "Finish", isDone: false, body }];
}

function Progress({
  request,
  view,
  change,
}: {
  readonly request: PageRequest;
  readonly view: ClusterView;
  readonly change: NamedChange;
}): Html {
  const stages = stagesOf(request, view, change);
  if (stages === undefined) {
    return (
      <Empty title="This change is not in progress.">
        <p>It was canceled, or this member has not received it yet.</p>
        <LinkButton href="/ui/members">Back to Members</LinkButton>
      </Empty>
    );
  }
  const managed = view.managed!;
  const current = stages.findIndex(({ isDone }) => !isDone);
  const isPending = current < stages.length - 1;
  // The steps say these already.
  const waiting = managed.waiting.filter(
    ({ reason }) => !["missing-members", "removed", "catching-up"].includes(reason),
  );
  const isLeaving =
    isPending && change.remove !== undefined && request.services.managed.nameOf(view.self) === change.remove;
  return (
    <>
      {isLeaving && (
        <OwnConsoleNotice request={request} view={view} path={progressAddress(change, view.self)} />
      )}
      {isPending && managed.isPaused && <PausedNotice />}
      {isPending && <Waiting managed={{ ...managed, waiting }} />}
      <div>
        {stages.map(({ title, isDone, body }, at) => (
          <Step
            number={at + 1}
            title={plainText(title)}
            state={isDone ? "done" : at === current ? "now" : "later"}
          >
            {at === current && body}
          </Step>
        ))}
      </div>
    </>
  );
}

export const memberProgress: Page = {
  path: "/members/progress",
  memory: "small",
  section: "members",
  permission: "root",
  live: true,
  render(request) {
    const view = request.services.status.view(request.call);
    if (!isManaged(view)) return notManaged("Membership change");
    const [add, remove] = [request.query.text("add"), request.query.text("remove")];
    if (!add && !remove)
      throw new Problem("bad-parameter", "No member is specified.", { fix: "Start on the Members page." });
    const change = { ...(add && { add }), ...(remove && { remove }) };
    return {
      title: changeTitle(change),
      trail: [{ text: "Members", href: "/ui/members" }],
      body: (
        <>
          <Live id="steps" as="div" class="narrow-page stack" still>
            <Progress request={request} view={view} change={change} />
          </Live>
          <CommandsSection of={[keelson(request, "managed status"), curl(request.origin, "/managed")]} />
        </>
      ),
    };
  },
};
