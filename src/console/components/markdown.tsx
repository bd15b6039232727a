/** @jsxImportSource #console */
/**
 * Renders Markdown with our own components. `marked` is used only as a parser, so raw HTML in the Markdown never
 * becomes markup.
 */
import { marked, type Token, type Tokens } from "marked";
import { pictures } from "../assets";
import type { Child, Html } from "../html";
import { CopyButton } from "./values";

/** The id of a heading, to which links can point. */
export function slugOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}]+/gu, "-")
    .replace(/^-|-$/g, "");
}

export interface MarkdownText {
  readonly source: string;
  /** The text of the first heading. */
  readonly title: string;
  /** The texts of all second-level headings. */
  readonly headings: readonly string[];
  readonly body: Html;
}

/**
 * Renders a Markdown document. Its first heading becomes `title` and is left out of `body`. The document is parsed on
 * first use, because parsing the whole manual at startup would take a fifth of the startup time.
 */
export function markdown(text: string): MarkdownText {
  let parsed: Omit<MarkdownText, "title" | "source"> | undefined;
  return {
    source: text,
    title: /^#+ +(.*)/m.exec(text)?.[1] ?? "",
    get headings() {
      return (parsed ??= parse(text)).headings;
    },
    get body() {
      return (parsed ??= parse(text)).body;
    },
  };
}

function parse(text: string): Omit<MarkdownText, "title" | "source"> {
  const tokens = marked.lexer(text);
  const first = tokens.find((token): token is Tokens.Heading => token.type === "heading");
  const headings = tokens.filter(
    (token): token is Tokens.Heading => token.type === "heading" && (token as Tokens.Heading).depth === 2,
  );
  return {
    headings: headings.map((heading) => heading.text),
    body: <>{tokens.filter((token) => token !== first).map(block)}</>,
  };
}

function block(token: Token): Child {
  switch (token.type) {
    case "heading": {
      const { depth, text, tokens } = token as Tokens.Heading;
      return depth <= 2 ? (
        <h2 id={slugOf(text)}>{inline(tokens)}</h2>
      ) : (
        <h3 id={slugOf(text)}>{inline(tokens)}</h3>
      );
    }
    case "paragraph":
      return <p>{inline((token as Tokens.Paragraph).tokens)}</p>;
    case "code":
      return <CodeBlock text={(token as Tokens.Code).text} />;
    case "list":
      return list(token as Tokens.List);
    case "table":
      return table(token as Tokens.Table);
    case "blockquote":
      return <blockquote>{(token as Tokens.Blockquote).tokens.map(block)}</blockquote>;
    case "text": {
      const { tokens, text } = token as Tokens.Text;
      return tokens === undefined ? text : inline(tokens);
    }
    case "hr":
      return <hr />;
    case "space":
      return undefined;
    case "html":
      return withoutComment(token);
    default:
      return token.raw;
  }
}

/** HTML comments in the manual are markers for tests, so they are not shown. */
function withoutComment({ raw }: Token): Child {
  return /^<!--(?:(?!-->)[^])*-->\s*$/.test(raw) ? undefined : raw;
}

function CodeBlock({ text }: { readonly text: string }): Html {
  return (
    <div class="code-block">
      <pre tabindex="0">
        <code>{text}</code>
      </pre>
      <CopyButton text={text} what="code" />
    </div>
  );
}

function list({ ordered, items }: Tokens.List): Html {
  const children = items.map(({ tokens }) => <li>{tokens.map(block)}</li>);
  return ordered ? <ol>{children}</ol> : <ul>{children}</ul>;
}

function table({ header, rows }: Tokens.Table): Html {
  return (
    <div
      class="table-frame"
      role="region"
      aria-label={header.map(({ text }) => text).join(", ")}
      tabindex="0"
    >
      <table>
        <thead>
          <tr>
            {header.map(({ tokens }) => (
              <th scope="col">{inline(tokens)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([name, ...cells]) => (
            <tr>
              <th scope="row">{inline(name?.tokens)}</th>
              {cells.map(({ tokens }, at) => (
                <td
                  data-label={
                    cells.length > 1 ? header[at + 1]?.text.replaceAll("`", "") || undefined : undefined
                  }
                >
                  {inline(tokens)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

const entities: Readonly<Record<string, string>> = {
  "&lt;": "<",
  "&gt;": ">",
  "&quot;": '"',
  "&#39;": "'",
  "&amp;": "&",
};

/**
 * Undoes the HTML escaping of `marked`. Otherwise the text would be escaped twice, since our components escape it too.
 */
function plain(text: string): string {
  return text.replace(/&(?:lt|gt|quot|#39|amp);/g, (entity) => entities[entity]!);
}

function inline(tokens: readonly Token[] | undefined): Child {
  return (tokens ?? []).map((token): Child => {
    switch (token.type) {
      case "strong":
        return <strong>{inline((token as Tokens.Strong).tokens)}</strong>;
      case "em":
        return <em>{inline((token as Tokens.Em).tokens)}</em>;
      case "codespan": {
        const { text } = token as Tokens.Codespan;
        // A long metric name wraps after an underscore, not inside a word.
        if (/^[a-z0-9_]{30,}$/.test(text))
          return <code>{text.split(/(?<=_)/).map((part) => [part, <wbr />])}</code>;
        // Keep a flag such as --name on one line: browsers would wrap it after a dash. Very long flags may wrap, so
        // that they fit a phone screen.
        return <code class={/^-.{1,35}$/.test(text) ? "nowrap" : undefined}>{plain(text)}</code>;
      }
      case "br":
        return <br />;
      case "image": {
        const { href, text } = token as Tokens.Image;
        const picture = pictures.get(href);
        return picture === undefined ? plain(text) : <img {...picture} alt={plain(text)} />;
      }
      case "link": {
        const { href: written, tokens: content } = token as Tokens.Link;
        // The manual's Markdown files link to each other by file name. Turn "access.md" into "/ui/help/access".
        // The changelog is at the top of the repository, so links from and to it have a path.
        const href = written
          .replace(/^\.\.\/\.\.\/CHANGELOG\.md/, "changelog.md")
          .replace(/^(?:web\/docs\/)?([\w-]+)\.md(?=#|$)/, "/ui/help/$1");
        return /^(?:#|\/(?!\/)|https:\/\/)/.test(href) ? (
          <a href={href}>{inline(content)}</a>
        ) : (
          inline(content)
        );
      }
      case "html":
        return withoutComment(token);
      case "escape":
      case "text":
        return plain((token as Tokens.Text).text);
      default:
        return token.raw;
    }
  });
}
