/** @jsxImportSource #console */
/** Shared parts of the membership change previews. */
import { Problem } from "../../api/http/problem";
import { refuse } from "../../base/errors";
import type { ClusterView } from "../../service/status/cluster-status";
import { Empty, NoticeBox } from "../components/boxes";
import { LinkButton } from "../components/button";
import { ProseParagraph } from "../components/prose";
import { Fact, Facts } from "../components/values";
import type { Child, Html } from "../html";
import type { Action, Page, PageContent, PostRequest } from "../page";
import { address } from "../query";
import { fieldProblem } from "../refusal";
import { LostQuorum } from "./lost-quorum";

export const trail = [{ text: "Members", href: "/ui/members" }];

/**
 * Shows the values that a preview will submit, and a link back to the form at `path`. The values are read-only,
 * because edits made in the preview would not be submitted.
 */
export function Entered({
  facts,
  path,
  fields,
}: {
  readonly facts: Readonly<Record<string, Child>>;
  readonly path: string;
  readonly fields: Readonly<Record<string, string | number>>;
}): Html {
  return (
    <div class="entered">
      <Facts class="list">
        {Object.entries(facts).map(([label, value]) => (
          <Fact label={label}>{value}</Fact>
        ))}
      </Facts>
      <LinkButton href={address(`/ui${path}`, { ...fields, edit: true })}>Change</LinkButton>
    </div>
  );
}

/** Replaces a preview that no longer applies, for example after the browser's Back. */
export function nothingToDo(
  title: string,
  why: string,
  next = { text: "Back to Members", href: "/ui/members" },
): PageContent {
  const body = (
    <Empty title={why}>
      <LinkButton href={next.href}>{next.text}</LinkButton>
    </Empty>
  );
  return { title, trail, body };
}

export function checkConfirmation({ form }: PostRequest, expected: string): void {
  if (form.text("confirm")?.trim() !== expected)
    throw fieldProblem("confirm", `Type ${expected} to confirm. Nothing was removed.`);
}

/** Embeds the previewed effect in the form, for {@link checkEffect}. */
export function ShownEffect({ of }: { readonly of: object }): Html {
  return <input type="hidden" name="effect" value={JSON.stringify(of)} />;
}

/** Throws if the effect has changed since the preview. The browser then returns to an updated preview. */
export function checkEffect({ form }: PostRequest, current: object): void {
  if (form.text("effect") !== JSON.stringify(current))
    throw new Problem("conflict", "The cluster has changed since the preview.", {
      fix: "Check the new preview, and confirm again.",
    });
}

const lacksQuorum = ({ verdict }: ClusterView): boolean => verdict.kind === "no-quorum";

/** Wraps a page so that, without a quorum, it explains how to restore the quorum instead of offering a change. */
export function pageWithQuorum(page: Page): Page {
  return {
    ...page,
    render(request) {
      const view = request.services.status.view(request.call);
      if (!lacksQuorum(view)) return page.render(request);
      const body = (
        <>
          <NoticeBox tone="bad" title="Membership cannot be changed without a quorum">
            <ProseParagraph text={view.verdict.sentence} />
            <p>
              <a href="/ui/">Overview</a> shows the current state.
            </p>
          </NoticeBox>
          <div class="remedies">
            <LostQuorum view={view} />
          </div>
        </>
      );
      return { title: "No quorum", trail, body };
    },
  };
}

/** Rejects the action immediately if there is no quorum, because a proposed change could still be applied later. */
export function actionWithQuorum(action: Action): Action {
  return {
    ...action,
    run(request) {
      if (lacksQuorum(request.services.status.view(request.call))) throw refuse("noLeader");
      return action.run(request);
    },
  };
}
