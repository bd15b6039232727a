/** @jsxImportSource #console */
/** Sections, panels, notices, empty states and placeholders. */
import type { IconName } from "../../../web/icons";
import { type Child, classNames, type Html } from "../html";
import { Icon } from "./icon";
import type { Tone } from "./state";

/** A part of a page with an h2 heading. */
export function Section({
  title,
  id,
  actions,
  lead,
  children,
}: {
  readonly title: string;
  readonly id?: string;
  readonly actions?: Child;
  readonly lead?: Child;
  readonly children?: Child;
}): Html {
  return (
    <section class="section" id={id}>
      <header>
        <h2>{title}</h2>
        {actions !== undefined && <div class="actions">{actions}</div>}
      </header>
      {lead !== undefined && <p class="lead">{lead}</p>}
      {children}
    </section>
  );
}

/** A box with its own background. Panels are never nested. */
export function Panel({
  class: more,
  children,
}: {
  readonly class?: string;
  readonly children?: Child;
}): Html {
  return <div class={classNames("panel", more)}>{children}</div>;
}

const icons: Readonly<Record<Tone, IconName>> = {
  ok: "circle-check",
  warn: "triangle-alert",
  bad: "circle-alert",
  muted: "circle-help",
};

/** A notice. It should say what happened, since when, what is not affected, and what to do. */
export function NoticeBox({
  tone,
  title,
  role,
  children,
}: {
  readonly tone: Tone;
  readonly title: Child;
  /** For screen readers: "alert" is read at once, "status" at the next pause. */
  readonly role?: "status" | "alert";
  readonly children?: Child;
}): Html {
  return (
    <div class={`notice ${tone}`} role={role}>
      <Icon name={icons[tone]} />
      <div>
        <p class="notice-title">{title}</p>
        {children}
      </div>
    </div>
  );
}

/** Shown instead of an empty list: a sentence, and possibly an action or a command. */
export function Empty({ title, children }: { readonly title: string; readonly children?: Child }): Html {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

/** Content that is hidden until the reader opens it. */
export function Disclosure({
  summary,
  open,
  class: more,
  children,
}: {
  readonly summary: Child;
  readonly open?: boolean;
  readonly class?: string;
  readonly children?: Child;
}): Html {
  return (
    <details class={classNames("disclosure", more)} open={open}>
      <summary>
        <Icon name="chevron-right" />
        {summary}
      </summary>
      <div>{children}</div>
    </details>
  );
}

/** A button that opens a list of quiet buttons. It works without scripts. */
export function Dropdown({ label, children }: { readonly label: string; readonly children?: Child }): Html {
  return (
    <details class="dropdown">
      <summary class="button quiet">
        {label}
        <Icon name="chevron-down" />
      </summary>
      <div>{children}</div>
    </details>
  );
}

export function Warnings({ of }: { readonly of: readonly string[] }): Html {
  return (
    <>
      {of.map((warning) => (
        <NoticeBox tone="warn" title={warning} />
      ))}
    </>
  );
}
