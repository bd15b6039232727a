/** @jsxImportSource #console */
/** Shows values and differences between them, with all invisible characters made visible. */
import type { Child, Html } from "../html";
import { countOf, plural } from "../../base/text/format";
import type { Diff, DiffLine } from "../../values/line-diff";
import { visible } from "../../values/visible";
import { tokensOf } from "../values/syntax";

/** A page shows at most this many bytes of a value. The whole value can be downloaded. */
const shownBytesMax = 64 * 1024;
/** Highlighting creates HTML elements for each line, so it is skipped for more lines than this. */
const colouredLinesMax = 4_000;

/** Shows a raw or decoded value, up to `shownBytesMax` bytes. */
export function Content({
  of,
  label,
  wrap = true,
  coloured = false,
}: {
  readonly of: Uint8Array;
  readonly label: string;
  readonly wrap?: boolean;
  /** Enables syntax highlighting for JSON and YAML. */
  readonly coloured?: boolean;
}): Html {
  if (of.length === 0) return <p class="content-empty">The value is empty (0 bytes).</p>;
  const { pieces, bytes } = visible(of, shownBytesMax);
  const isColoured =
    coloured && of.subarray(0, bytes).filter((byte) => byte === 0x0a).length <= colouredLinesMax;
  return (
    <>
      <pre class={wrap ? "content wrap" : "content"} tabindex="0" role="region" aria-label={label}>
        <code class="bytes">
          {pieces.map(({ text, named }) =>
            named ? <span class="named">{text}</span> : isColoured ? colouredText(text) : text,
          )}
        </code>
      </pre>
      {bytes < of.length && (
        <p class="muted">
          {`Showing the first ${countOf(bytes)} of ${countOf(of.length)} bytes. Download the value to see the rest.`}
        </p>
      )}
    </>
  );
}

function colouredText(text: string): Child {
  return tokensOf(text).map((token) =>
    token.kind === undefined ? token.text : <span class={`syntax-${token.kind}`}>{token.text}</span>,
  );
}

const marks = {
  same: { sign: " ", word: "" },
  removed: { sign: "−", word: "removed: " },
  added: { sign: "+", word: "added: " },
} as const;
const lineBytesMax = 2_000;
/** The limits for all lines of a diff together. An invisible character costs far more, because it becomes an element. */
const diffBytesMax = 256 * 1024;
const diffCodesMax = 8_000;

/** The first lines of a diff, as far as they can be rendered in a short time. */
function affordable(lines: readonly DiffLine[]): readonly DiffLine[] {
  let [bytes, codes] = [0, 0];
  const end = lines.findIndex((line) => {
    if (bytes > diffBytesMax || codes > diffCodesMax) return true;
    const { pieces, bytes: shown } = visible(
      line.bytes,
      line.marked === undefined ? lineBytesMax : 3 * lineBytesMax,
    );
    bytes += shown;
    codes += pieces.length - 1;
    return false;
  });
  return end === -1 ? lines : lines.slice(0, end);
}

/** The difference between two values. */
export function DiffView({ of, label }: { readonly of: Diff; readonly label: string }): Html {
  const { removed, added, hex, coarse } = of;
  const lines = affordable(of.lines);
  const cut = of.cut + of.lines.length - lines.length;
  // Most values have no final newline. So label a missing newline only if the other value has one.
  const endDiffers =
    removed > 0 &&
    added > 0 &&
    lines.filter(({ kind, bytes }) => (kind === "added" || kind === "removed") && bytes.at(-1) !== 0x0a)
      .length === 1;
  const sum =
    removed + added === 0
      ? "No differences"
      : `${plural(removed, hex ? "row" : "line")} removed, ${plural(added, hex ? "row" : "line")} added`;
  return (
    <div class={hex ? "diff hex" : "diff"}>
      <p class="diff-sum">
        {sum}
        {hex && <span class="muted">. Shown as a hex dump</span>}
        {coarse && <span class="muted">. Too many differences for a line-by-line comparison</span>}
      </p>
      {removed + added > 0 && (
        <div class="diff-frame" role="region" aria-label={label} tabindex="0">
          <table class="diff-lines">
            <caption class="unseen">{label}</caption>
            <tbody>
              {lines.map((line) => (
                <Line of={line} endDiffers={endDiffers} />
              ))}
            </tbody>
          </table>
        </div>
      )}
      {cut > 0 && <p class="muted">{`${plural(cut, "more line")} not shown.`}</p>}
    </div>
  );
}

function Line({ of, endDiffers }: { readonly of: DiffLine; readonly endDiffers: boolean }): Html {
  const { kind, before, after, count = 0 } = of;
  if (kind === "skipped") {
    return (
      <tr class="skipped">
        <td colspan="4">{plural(count, "unchanged line")}</td>
      </tr>
    );
  }
  return (
    <tr class={kind}>
      <td class="at">{before}</td>
      <td class="at">{after}</td>
      <td class="mark">
        <span aria-hidden="true">{marks[kind].sign}</span>
        {marks[kind].word !== "" && <span class="unseen">{marks[kind].word}</span>}
      </td>
      <td class="text">
        <LineText line={of} endDiffers={endDiffers} />
      </td>
    </tr>
  );
}

/**
 * Renders one line of a diff. Line endings are invisible, so a changed line gets a label in two cases: it ends in CR
 * LF, or it lacks a final newline while the other value has one.
 */
function LineText({ line, endDiffers }: { readonly line: DiffLine; readonly endDiffers: boolean }): Html {
  const { bytes: whole, marked } = line;
  const changed = line.kind !== "same";
  const ended = whole.at(-1) === 0x0a;
  const crlf = ended && whole.at(-2) === 0x0d;
  const body = whole.subarray(0, whole.length - (crlf ? 2 : ended ? 1 : 0));
  const shown = (part: Uint8Array): Child => {
    const { pieces, bytes } = visible(part, lineBytesMax);
    return [
      pieces.map(({ text, named }) => (named ? <span class="named">{text}</span> : text)),
      bytes < part.length && <span class="cut">…</span>,
    ];
  };
  return (
    <code class="bytes">
      {marked === undefined
        ? shown(body)
        : [
            shown(body.subarray(0, marked[0])),
            <mark>{shown(body.subarray(...marked))}</mark>,
            shown(body.subarray(marked[1])),
          ]}
      {changed && crlf && <span class="named">CR LF</span>}
      {changed && endDiffers && !ended && <span class="named">no final newline</span>}
    </code>
  );
}
