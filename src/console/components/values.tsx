/** @jsxImportSource #console */
/** Components that display numbers, times, ids, keys and shell commands. */
import { shellQuoted } from "../../base/text/shell-words";
import { type Child, classNames, type Html } from "../html";
import { bytesOf, type Measured, shortened, spanOf, written } from "../../base/text/format";
import { formatTime } from "../../base/text/time";
import { piecesWithEdges } from "../../values/visible";
import { Disclosure } from "./boxes";
import { Button } from "./button";

/** A number with its unit. The unit is greyed out. */
export function Amount({ of }: { readonly of: Measured | undefined }): Html {
  if (of === undefined) return <span class="unknown">unknown</span>;
  return (
    <span class="amount">
      {of.value}
      {of.unit !== "" && <span class="unit"> {of.unit}</span>}
    </span>
  );
}

/** Labels and values in two columns. */
export function Facts({
  class: more,
  children,
}: {
  readonly class?: string;
  readonly children?: Child;
}): Html {
  return <dl class={classNames("facts", more)}>{children}</dl>;
}

export function Fact({
  label,
  help,
  children,
}: {
  readonly label: string;
  readonly help?: Child;
  readonly children?: Child;
}): Html {
  return (
    <div>
      <dt>{label}</dt>
      <dd>
        {children}
        {help !== undefined && <span class="fact-help">{help}</span>}
      </dd>
    </div>
  );
}

export function SizeFact({ label, bytes }: { readonly label: string; readonly bytes: number }): Html {
  return (
    <Fact label={label}>
      <Amount of={bytesOf(bytes)} />
    </Fact>
  );
}

/**
 * Shows how long ago something was, such as "3 minutes ago". The exact time appears on focus.
 * If `since` is true, the word "ago" is left out.
 * If `coarse` is true, the text is "just now" for the whole first minute, so that it does not change every second.
 */
export function Time({
  atMs,
  nowMs,
  since,
  coarse,
}: {
  readonly atMs: number;
  readonly nowMs: number;
  readonly since?: boolean;
  readonly coarse?: boolean;
}): Html {
  const iso = new Date(atMs).toISOString();
  const ago = nowMs - atMs;
  const span = written(spanOf(Math.abs(ago)));
  const text =
    since === true
      ? span
      : ago < -1_500
        ? `in ${span}`
        : ago < 1_500 || (coarse === true && ago < 60_000)
          ? "just now"
          : `${span} ago`;
  return (
    <time datetime={iso} tabindex="0" data-tip={formatTime(atMs)}>
      {text}
    </time>
  );
}

/** A time to the second. The date is omitted if it is today; `data-dated` lets `console/time-zone.ts` add it. */
export function ExactTime({
  atMs,
  nowMs,
}: {
  readonly atMs: number | undefined;
  readonly nowMs: number;
}): Html {
  if (atMs === undefined) return <span class="unknown">unknown</span>;
  const iso = new Date(atMs).toISOString();
  const day = iso.slice(0, 10);
  return (
    <time class="nowrap" datetime={iso} data-dated>
      {`${new Date(nowMs).toISOString().startsWith(day) ? "" : `${day} `}${iso.slice(11, 19)}`}
      <span class="unit"> UTC</span>
    </time>
  );
}

/**
 * An id, key or URL in a monospaced font. It may be shortened in the middle, but is copied as a whole.
 */
export function Mono({
  text,
  charactersMax = 40,
  copy,
}: {
  readonly text: string;
  readonly charactersMax?: number;
  readonly copy?: boolean;
}): Html {
  const shown = shortened(text, charactersMax);
  return (
    <span class="mono-line">
      <code title={shown === text ? undefined : text}>{shown}</code>
      {copy === true && <CopyButton text={text} what={shown} />}
    </span>
  );
}

/**
 * The bytes of a key or value, with invisible characters made visible. Long ones are shortened in the middle.
 */
export function Bytes({
  of,
  bytesMax = 120,
  excerpt = false,
}: {
  readonly of: Uint8Array;
  readonly bytesMax?: number;
  /** Whether the bytes are an excerpt of a longer text. If so, leading and trailing spaces are not highlighted. */
  readonly excerpt?: boolean;
}): Html {
  if (of.length === 0) return <span class="unknown">empty</span>;
  const half = Math.ceil(bytesMax / 2);
  const parts =
    of.length <= bytesMax ? [of] : [of.subarray(0, half), of.subarray(of.length - (bytesMax - half))];
  return (
    <bdi class="bytes">
      {parts.map((part, at) => [
        at === 1 && <span class="cut">…</span>,
        piecesWithEdges(part, { start: !excerpt && at === 0, end: !excerpt && at === parts.length - 1 }).map(
          ({ text, named }) => (named ? <span class="named">{text}</span> : text),
        ),
      ])}
    </bdi>
  );
}

/** A button that copies a text. Hidden when scripts are off. */
export function CopyButton({ text, what }: { readonly text: string; readonly what: string }): Html {
  return (
    <span class="copy" data-copy={text}>
      <Button kind="quiet" icon="copy" type="button" label={`Copy ${what}`} />
    </span>
  );
}

export interface Command {
  /** The name of the tool, such as "keelson" or "curl". */
  readonly tool: string;
  readonly text: string;
}

/** Commands, ready to copy. Without a title they are the page's "CLI equivalent", which starts collapsed. */
export function Commands({
  title,
  note,
  id,
  of,
}: {
  readonly title?: string | undefined;
  /** How the CLI equivalent differs from the page. */
  readonly note?: string | undefined;
  readonly id?: string;
  /** Commands that are undefined are left out. */
  readonly of: readonly (Command | undefined)[];
}): Html {
  const commands = of.filter((command) => command !== undefined);
  if (commands.length === 0) return <></>;
  const list = (
    <div class="commands" id={id}>
      {Boolean(title) && <p class="label">{title}</p>}
      {commands.map(({ tool, text }) => (
        <div class="command">
          <span class="tool">{tool}</span>
          <pre tabindex="0">
            <code>{withWholeFlags(text)}</code>
          </pre>
          <CopyButton text={text} what={`${tool} command`} />
        </div>
      ))}
    </div>
  );
  return title === undefined ? (
    <Disclosure summary={`CLI equivalent${note === undefined ? "" : `, ${note}`}`} class="equivalent">
      {list}
    </Disclosure>
  ) : (
    list
  );
}

/** Commands in a section of their own. */
export function CommandsSection(properties: Parameters<typeof Commands>[0]): Html {
  return <div class="section">{Commands(properties)}</div>;
}

/** Keeps the browser from wrapping a line at the hyphens of a flag. */
function withWholeFlags(command: string): Child {
  return command
    .split(/(?<= )(--[\w=-]{1,32})(?= |$)/)
    .map((part, at) => (at % 2 === 0 ? part : <span class="nowrap">{part}</span>));
}

export { shellQuoted };

/** A bar that shows how much of something is used. `share` is from 0 to 1. */
export function Meter({
  share,
  label,
  tone,
}: {
  readonly share: number;
  readonly label: string;
  readonly tone?: "warn" | "bad";
}): Html {
  const width = Math.round(Math.min(1, Math.max(0, share)) * 1_000) / 10;
  return (
    <svg class={classNames("meter", tone)} role="img" aria-label={label} width="100%" height="4">
      <rect class="track" width="100%" height="4" rx="2" />
      <rect class="fill" width={`${width}%`} height="4" rx="2" />
    </svg>
  );
}
