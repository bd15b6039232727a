/** @jsxImportSource #console */
/** Add, Replace and Remove in managed mode: the preview and its confirmation. */
import { Problem } from "../../api/http/problem";
import type { ChangePlan } from "../../service/managed/change-plan";
import type { NamedChange } from "../../service/managed/state";
import { hasPods } from "../../service/deployment/advice";
import type { MemberView } from "../../service/status/cluster-status";
import { NoticeBox } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { Confirmed, ConfirmName } from "../components/confirmed";
import { QueryForm, TextField } from "../components/form";
import { ProseParagraph } from "../components/prose";
import { QuorumChange } from "../components/quorum";
import { type Command, shellQuoted } from "../components/values";
import type { Html } from "../html";
import { succeeded } from "../outcome";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../page";
import { address } from "../query";
import { stripTarget } from "../shell";
import { nameOf, plainText } from "../words";
import { keelson } from "./keys/commands";
import { isManaged, PausedNotice, progressAddress } from "./managed";
import { checkConfirmation, checkEffect, Entered, nothingToDo, ShownEffect, trail } from "./member-previews";
import { changeTitle, Tasks } from "./member-progress";
import { OwnConsoleNotice, removalWaitMs, removedContent } from "./own-removal";
import { effectOf, notManaged, quorumPreview } from "./scale";

const back = "/ui/members";

/** `name` is what the reader has entered for the new member. */
type Choice =
  | { readonly verb: "add"; readonly name: string | undefined; readonly old?: undefined }
  | { readonly verb: "replace"; readonly name: string | undefined; readonly old: MemberView }
  | { readonly verb: "remove"; readonly name?: undefined; readonly old: MemberView };

const pathOf = ({ verb, old }: Choice): string => (old ? `/members/${old.id}/${verb}` : "/members/add");

function changeOf(request: PageRequest, { name, old }: Choice): NamedChange {
  return {
    ...(name !== undefined && { add: name.trim() }),
    ...(old && { remove: request.services.managed.nameOf(old.id)! }),
  };
}

const isRemoval = ({ add, remove }: NamedChange): boolean => remove !== undefined && remove !== add;

function nameProblemOf({ services, call }: PageRequest, { add, remove }: NamedChange): string | undefined {
  if (add === undefined || add === remove) return undefined;
  const { members } = services.status.view(call).managed!;
  const isTaken = members.some(({ name, state }) => name === add && state !== "leaving");
  return isTaken ? `A member named ${add} already exists.` : services.managed.nameProblem(add);
}

function changeCommands(request: PageRequest, { add, remove }: NamedChange): [Command, Command] {
  const verb = add === undefined ? "remove" : remove === undefined ? "add" : "replace";
  const names = [remove, add].flatMap((name) => (name === undefined ? [] : shellQuoted(name)));
  const path = `/api/v1/managed/members/${encodeURIComponent((add ?? remove)!)}`;
  const url = request.origin + address(path, { replaces: add && remove });
  return [
    keelson(request, `managed ${verb} ${names.join(" ")}`),
    { tool: "curl", text: `curl -X ${add === undefined ? "DELETE" : "PUT"} ${shellQuoted(url)}` },
  ];
}

function effectText({ add, remove }: NamedChange, { removesFirst, size }: ChangePlan): string {
  const staysOut = "It cannot rejoin until you add it again, even if it is restarted.";
  if (add === undefined)
    return `${remove} will be removed, and the intended size becomes ${size}. ${staysOut}`;
  const joins = `${add} joins as a learner, and is promoted when it has caught up. The next page shows how to start it.`;
  if (remove === undefined) return joins;
  if (add === remove)
    return `The old member is removed when ${add} starts with an empty data directory. ${joins}`;
  const when = removesFirst
    ? "will be removed immediately"
    : `keeps its vote until ${add} is promoted, and is then removed`;
  return `${remove} ${when}. ${staysOut} ${joins}`;
}

async function previewOf(request: PageRequest, choice: Choice, entered?: Html): Promise<Html> {
  const change = changeOf(request, choice);
  const plan = await request.services.managed.planChange(change);
  const view = request.services.status.view(request.call);
  const { old } = choice;
  const preview = quorumPreview(view, { ...plan, size: plan.voters });
  if (plan.refusal !== undefined) {
    return (
      <div class="stack narrow-page">
        {entered}
        <NoticeBox tone="bad" title={`Cannot ${choice.verb} ${plainText((change.remove ?? change.add)!)}`}>
          <ProseParagraph text={plan.refusal} />
        </NoticeBox>
        {preview.after.spare < 0 && <QuorumChange preview={{ ...preview, problems: [] }} view={view} />}
        <p>
          <LinkButton href={back}>Back to Members</LinkButton>
        </p>
      </div>
    );
  }
  return (
    <Confirmed
      request={request}
      action={pathOf(choice)}
      verb={changeTitle(change)}
      danger={isRemoval(change)}
      back={back}
      commands={changeCommands(request, change)}
      effect={
        <>
          {entered}
          <p>
            {plainText(effectText(change, plan))}
            {isRemoval(change) && old!.id === view.leader && " Leadership is transferred before the removal."}
          </p>
          {old?.id === view.self && (
            <OwnConsoleNotice
              request={request}
              view={view}
              path={address(`/ui${pathOf(choice)}`, { name: change.add })}
            />
          )}
          {plan.isPaused && <PausedNotice />}
          <QuorumChange preview={preview} view={view} />
        </>
      }
    >
      {change.add !== undefined && <input type="hidden" name="name" value={change.add} />}
      <ShownEffect of={effectOf(plan)} />
      {isRemoval(change) && <ConfirmName name={nameOf(old!)} />}
    </Confirmed>
  );
}

export async function changeContent(request: PageRequest, given: Choice): Promise<PageContent> {
  const view = request.services.status.view(request.call);
  const { remove } = changeOf(request, given);
  const keepsName = given.verb === "replace" && hasPods(view.deployment);
  const choice = keepsName ? { ...given, name: remove } : given;
  const { verb, name, old } = choice;
  const title =
    old === undefined ? "Add member" : `${verb === "remove" ? "Remove" : "Replace"} ${nameOf(old)}`;
  const change = changeOf(request, choice);
  // Live updates cover only the status bar. Rendering the page would plan the change, which calls the quorum guard.
  const page = { title, trail, liveFrom: stripTarget };
  if (verb === "remove" || keepsName) return { ...page, body: await previewOf(request, choice) };
  const isEdited = request.query.has("edit");
  const isRequested = view.managed!.expected.some(
    (one) => one.name === change.add && one.replaces === remove,
  );
  if (isRequested && !isEdited) {
    const next = { text: "Show progress", href: progressAddress(change) };
    return { ...page, ...nothingToDo(title, "This change has already been requested.", next) };
  }
  const problem = nameProblemOf(request, change);
  if (change.add !== undefined && problem === undefined && !isEdited) {
    const facts = { "New machine": <code>{plainText(change.add)}</code> };
    const entered = <Entered facts={facts} path={pathOf(choice)} fields={{ name: change.add }} />;
    return { ...page, body: await previewOf(request, choice, entered) };
  }
  const body = (
    <div class="narrow-page">
      <QueryForm action={pathOf(choice)}>
        <TextField
          label="New machine"
          name="name"
          mono
          required
          width={20}
          value={name}
          placeholder="db-4"
          problem={problem}
          help={`Its host name without the domain, which becomes the member's name.${old ? ` To keep the name, enter ${plainText(remove!)}.` : ""}`}
        />
        <Button kind="primary">Preview</Button>
      </QueryForm>
    </div>
  );
  return { ...page, status: problem === undefined ? 200 : 422, body };
}

export async function runChange(request: PostRequest, choice: Choice): Promise<Outcome> {
  const change = changeOf(request, choice);
  const { services, call } = request;
  const problem = nameProblemOf(request, change);
  if (problem !== undefined) throw new Problem("bad-parameter", problem);
  if (isRemoval(change)) checkConfirmation(request, nameOf(choice.old!));
  // Do a dry run first, because its error is more specific.
  checkEffect(request, effectOf(await services.managed.change(change, true)));
  const view = services.status.view(call);
  const [{ text: command }] = changeCommands(request, change);
  const plan = await services.managed.change(change);
  const to = progressAddress(change, choice.old?.id);
  if (change.add === change.remove) return { kind: "done", to, command };
  const outcome = succeeded(to, `Requested: ${changeTitle(change)}`, { text: command });
  const isLeaving = choice.old?.id === view.self && plan.removesFirst && !plan.isPaused;
  if (!isLeaving || !(await services.overview.isRemovedWithin(removalWaitMs))) return outcome;
  const result = `The intended size is ${plan.size}. ${nameOf(choice.old!)} cannot rejoin until you add it again.`;
  return { ...outcome, lastPage: removedContent(request, view, result, <Tasks of={plan.finish} />) };
}

/** A member that has not started has no row, and so no Remove. */
const cancelRoute = {
  path: "/members/cancel",
  section: "members",
  permission: "root",
  memory: "small",
} as const;

export const cancelAddition: Page = {
  ...cancelRoute,
  render(request) {
    const title = "Cancel addition";
    const view = request.services.status.view(request.call);
    if (!isManaged(view)) return notManaged(title);
    const remove = request.query.text("name") ?? "";
    const name = plainText(remove);
    if (!view.managed!.expected.some((one) => one.name === remove))
      return nothingToDo(title, `${name} is not being added.`);
    const body = (
      <Confirmed
        request={request}
        action={cancelRoute.path}
        verb={`Remove ${name}`}
        back={back}
        commands={changeCommands(request, { remove })}
        effect={
          <p>{`${name} will not join, and the intended size is lowered by one. The voting members do not change.`}</p>
        }
      >
        <input type="hidden" name="name" value={remove} />
      </Confirmed>
    );
    return { title, trail, body };
  },
};

export const doCancelAddition: Action = {
  ...cancelRoute,
  async run(request) {
    const remove = request.form.text("name") ?? "";
    const { expected } = await request.services.managed.read();
    if (!expected.some(({ name }) => name === remove))
      throw new Problem("conflict", `${remove} is no longer being added.`, {
        fix: "Check the Members page.",
      });
    await request.services.managed.change({ remove });
    const [command] = changeCommands(request, { remove });
    return succeeded(back, `Addition of ${plainText(remove)} canceled`, command);
  },
};
