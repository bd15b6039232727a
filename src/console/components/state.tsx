/** @jsxImportSource #console */
/** Shows a state as an icon and a word, in colour. */
import type { IconName } from "../../../web/icons";
import type { Verdict, VerdictKind } from "../../service/status/verdict";
import type { Child, Html } from "../html";
import { Icon } from "./icon";

export type Tone = "ok" | "warn" | "bad" | "muted";

const shapes: Readonly<Record<Tone, IconName>> = {
  ok: "circle-check",
  warn: "triangle-alert",
  bad: "circle-x",
  muted: "circle",
};

export function State({
  tone,
  icon,
  children,
}: {
  readonly tone: Tone;
  readonly icon?: IconName;
  readonly children?: Child;
}): Html {
  return (
    <span class={`state ${tone}`}>
      <Icon name={icon ?? shapes[tone]} />
      {children}
    </span>
  );
}

/** A figure that is marked while it is the cause of a warning or a failure. */
export function Figure({
  isWarning,
  children,
}: {
  readonly isWarning: boolean;
  readonly children?: Child;
}): Html {
  return isWarning ? <State tone="warn">{children}</State> : <>{children}</>;
}

/** A label for something that is not a state, such as a role or a type. */
export function Tag({ children }: { readonly children?: Child }): Html {
  return <span class="tag">{children}</span>;
}

const toneOfVerdict: Readonly<Record<VerdictKind, Tone>> = {
  healthy: "ok",
  slow: "warn",
  "at-risk": "warn",
  degraded: "warn",
  "read-only": "warn",
  "no-quorum": "bad",
  isolated: "bad",
  corrupt: "bad",
  unknown: "muted",
};

export function verdictTone({ kind, singleMember }: Pick<Verdict, "kind" | "singleMember">): Tone {
  return singleMember === true ? "muted" : toneOfVerdict[kind];
}
