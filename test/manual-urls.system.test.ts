/** Bookmarks and installed alerts link to the manuals of earlier releases, which this test reads from the git history. */
import { expect, test } from "bun:test";
import { findTopic } from "../src/console/manual";
import { movedSectionsOf } from "../src/console/moved-sections";
import { repositoryDir, runToEnd } from "./tools/install";
import { anchorsOf } from "./tools/manual";
import { releases } from "./tools/released";

test.each(Object.entries(releases))(
  "every page and section of the manual of %s can still be opened",
  (_, { commit }) => {
    const git = (...words: string[]) => runToEnd(["git", "-C", repositoryDir, ...words]);
    const pages = git("ls-tree", "--name-only", commit, "web/docs/").match(/[a-z-]+(?=\.md$)/gm)!;
    const lost = pages.flatMap((name) => {
      const topic = findTopic(name);
      if (topic === undefined) return [name];
      const known = new Set([
        ...anchorsOf(topic.text.source),
        ...movedSectionsOf(topic.name).map(({ anchor }) => anchor),
      ]);
      return anchorsOf(git("show", `${commit}:web/docs/${name}.md`))
        .filter((anchor) => !known.has(anchor))
        .map((anchor) => `${name}#${anchor}`);
    });
    expect(lost, "add them to src/console/moved-sections.ts").toEqual([]);
  },
);
