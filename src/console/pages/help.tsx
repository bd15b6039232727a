/** @jsxImportSource #console */
/** The help pages: the manual, the keyboard shortcuts, and a link to the API explorer. */
import { Problem } from "../../api/http/problem";
import { Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { slugOf } from "../components/markdown";
import type { Html } from "../html";
import { topicGroups, topicHref, topics } from "../manual";
import type { Page, PageContent } from "../page";
import { sections } from "../navigation";
import { helpSearch } from "./help-search";

const groups = Object.entries(topicGroups);

const shortcuts: readonly { readonly keys: readonly string[]; readonly does: string }[] = [
  { keys: ["Ctrl", "K"], does: "Open the command palette" },
  { keys: ["Ctrl", "Enter"], does: "Submit the form (review, then save)" },
  { keys: ["/"], does: "Focus the search field" },
  ...Object.values(sections).map(({ letter, text }) => ({ keys: ["g", letter], does: text })),
  { keys: ["j"], does: "Next row" },
  { keys: ["k"], does: "Previous row" },
  { keys: ["Enter"], does: "Open the selected row" },
  { keys: ["e"], does: "Edit the value" },
  { keys: ["Esc"], does: "Leave a field or close a dialog" },
  { keys: ["?"], does: "Show keyboard shortcuts" },
];

const help: Page = {
  path: "/help",
  memory: "small",
  section: "help",
  permission: "user",
  async render({ query }): Promise<PageContent> {
    const find = query.text("find")?.trim() ?? "";
    const search = await helpSearch(find);
    if (find !== "")
      return { title: "Search results", trail: [{ text: "Help", href: "/ui/help" }], body: search };
    return {
      title: "Help",
      actions: (
        <LinkButton href="/docs" icon="terminal">
          API explorer
        </LinkButton>
      ),
      body: (
        <>
          {search}
          {groups.map(([group, members]) => (
            <Section title={group}>
              <ul class="topics">
                {members.map((topic) => (
                  <li>
                    <a href={topicHref(topic)}>{topic.text.title}</a>
                    <p>{topic.summary}</p>
                  </li>
                ))}
              </ul>
            </Section>
          ))}
          <Section title="Keyboard shortcuts" id="shortcuts">
            <dl class="shortcuts">
              {shortcuts.map(({ keys, does }) => (
                <div>
                  <dt>
                    {keys.map((key) => (
                      <kbd>{key}</kbd>
                    ))}
                  </dt>
                  <dd>{does}</dd>
                </div>
              ))}
            </dl>
            <p class="muted note">Single-key shortcuts are disabled while you type in a field.</p>
          </Section>
        </>
      ),
    };
  },
};

const helpTopic: Page = {
  path: "/help/:topic",
  memory: "small",
  section: "help",
  permission: "user",
  render({ path }): PageContent {
    const name = path["topic"] ?? "";
    const topic = topics.find((one) => one.name === name);
    if (topic === undefined) {
      throw new Problem("not-found", "Manual page not found.", {
        fix: "Search the manual on the Help page.",
      });
    }
    const { title, headings, body } = topic.text;
    return {
      title,
      trail: [{ text: "Help", href: "/ui/help" }],
      body: (
        <div class="manual">
          <article class="prose">{body}</article>
          <Contents name={name} headings={headings} />
        </div>
      ),
    };
  },
};

function Contents({ name, headings }: { readonly name: string; readonly headings: readonly string[] }): Html {
  return (
    <aside class="contents">
      {headings.length > 1 && (
        <nav aria-label="On this page">
          <p class="label">On this page</p>
          <ul>
            {headings.map((heading) => (
              <li>
                <a href={`#${slugOf(heading)}`}>{heading}</a>
              </li>
            ))}
          </ul>
        </nav>
      )}
      {groups.map(([group, members]) => (
        <nav aria-label={group}>
          <p class="label">{group}</p>
          <ul>
            {members.map((topic) => (
              <li>
                <a href={topicHref(topic)} aria-current={topic.name === name ? "page" : undefined}>
                  {topic.text.title}
                </a>
              </li>
            ))}
          </ul>
        </nav>
      ))}
    </aside>
  );
}

export const helpPages: readonly Page[] = [help, helpTopic];
