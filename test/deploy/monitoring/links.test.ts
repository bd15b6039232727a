import { expect, test } from "bun:test";
import { slugOf } from "../../../src/console/components/markdown";
import { defaultConsoleUrl } from "../../../src/deploy/files";
import { pageText } from "../../tools/manual";
import { alertRules } from "./monitoring-files";

test("each alert links to its section of the manual, which has its severity", () => {
  const sections = Array.from(
    pageText("web/docs/alerts.md").matchAll(/^### (.*)\n\n(\w+)\./gm),
    ([, heading, severity]) => [
      heading,
      `${defaultConsoleUrl}/ui/help/alerts#${slugOf(heading!)}`,
      severity!.toLowerCase(),
    ],
  );
  expect(sections).toEqual(
    alertRules.map(({ alert, annotations, labels }) => [alert, annotations.runbook_url, labels.severity]),
  );
});
