/** @jsxImportSource #console */
/** Searches the manual, section by section. */
import { Empty } from "../components/boxes";
import { Button } from "../components/button";
import { QueryForm } from "../components/form";
import { type MarkdownText, slugOf } from "../components/markdown";
import { TextField } from "../components/text-field";
import type { Html } from "../html";

const hitsMax = 20;
const wordsMax = 8;

type Topics = ReadonlyMap<string, { readonly text: MarkdownText }>;

/**
 * Finds the manual's sections that contain all `words`. They are ranked by how many of the words are in the heading.
 */
function hitsOf(topics: Topics, words: readonly string[]) {
  const found = (text: string): number => words.filter((word) => text.toLowerCase().includes(word)).length;
  return [...topics]
    .flatMap(
      ([
        name,
        {
          text: { title, source },
        },
      ]) =>
        source.split(/^## /m).map((section, at) => {
          const [heading = "", ...lines] = section.split("\n");
          return {
            title: at === 0 ? title : `${title}: ${heading.replaceAll("`", "")}`,
            href: `/ui/help/${name}${at === 0 ? "" : `#${slugOf(heading)}`}`,
            text: lines
              .join(" ")
              .replace(/<!--.*?-->|```\w*|\]\([^)]*\)|-{3,}|[`*|[]/g, "")
              .replace(/\s+/g, " "),
          };
        }),
    )
    .filter(({ title, text }) => found(`${title} ${text}`) === words.length)
    .sort((a, b) => found(b.title) - found(a.title))
    .slice(0, hitsMax);
}

function Excerpt({ text, word }: { readonly text: string; readonly word: string }): Html {
  const at = text.toLowerCase().indexOf(word);
  if (at === -1) return <p>{text.slice(0, 160)}…</p>;
  const end = at + word.length;
  return (
    <p>
      {at > 60 ? text.slice(at - 60, at).replace(/^\S*/, "…") : text.slice(0, at)}
      <mark>{text.slice(at, end)}</mark>
      {text.slice(end, end + 100).replace(/\s\S*$/, " …")}
    </p>
  );
}

export function HelpSearch({ topics, find }: { readonly topics: Topics; readonly find: string }): Html {
  const words = find.toLowerCase().split(/\s+/, wordsMax);
  const hits = find === "" ? undefined : hitsOf(topics, words);
  return (
    <>
      <QueryForm action="/help" class="inline help-search" role="search">
        <TextField
          label="Search the manual"
          name="find"
          type="search"
          value={find}
          placeholder="a flag, a message, a word"
        />
        <Button icon="search">Search</Button>
      </QueryForm>
      {hits?.length === 0 && <Empty title="No section has all of these words." />}
      {hits !== undefined && hits.length > 0 && (
        <ul class="topics">
          {hits.map(({ title, href, text }) => (
            <li>
              <a href={href}>{title}</a>
              <Excerpt text={text} word={words[0]!} />
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
