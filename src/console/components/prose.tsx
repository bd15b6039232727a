/** @jsxImportSource #console */
/** Plain messages that the CLI prints too, with their commands and flags formatted as code. */
import type { Html } from "../html";
import { plainText } from "../words";

const quoted = /`[^`]+`/;
/** Matches a command only after a word such as "run", because a member may also be named "keelson". */
const command =
  /(?<=\b(?:[Rr]un:?|with|without|or|because|If) )keelson(?: (?!(?:to|for|was|with|before|shows|on|and|or)\b)[\w.=-]*\w)+/;
const flag = /(?<![\w-])--[a-z][a-z-]*(?:=\w+| [A-Z]{3,}\b| \d+[a-z]\b)?/;
const variable = /\bKEELSON_[A-Z_]+(?:=\w+)?/;
const literal = new RegExp(`(${quoted.source}|${command.source}|${flag.source}|${variable.source})`);

/** A flag stays on one line with its parentheses, provided that it fits a phone screen. */
const classOf = (code: string): string => (/^-.{1,39}$/.test(code) ? "nowrap" : "literal");

export function Prose({ text }: { readonly text: string }): Html {
  const parts = plainText(text).split(literal);
  return (
    <>
      {parts.map((part, at) =>
        at % 2 === 0 ? part : <code class={classOf(part)}>{part.replaceAll("`", "")}</code>,
      )}
    </>
  );
}

export function ProseParagraph({ text }: { readonly text: string }): Html {
  return (
    <p>
      <Prose text={text} />
    </p>
  );
}
