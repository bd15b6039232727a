/** The page of the chart's values, from `values.yaml` and its comments. */
import { isMap, isScalar, parseDocument, type YAMLMap } from "yaml";
import { code, generatedMark, prose, table } from "../base/text/reference-page";
import { sourceText } from "./source";

/** Lines of a comment that begin with a dash or are indented are an example in YAML, which is shown as JSON. */
function descriptionOf(comment: string): string {
  const lines = comment.split("\n").map((line) => line.slice(1));
  const { text = [], example = [] } = Object.groupBy(lines, (line) =>
    /^[- ]/.test(line) ? "example" : "text",
  );
  const shown =
    example.length === 0 ? "" : ` Example: ${code(JSON.stringify(parseDocument(example.join("\n"))))}`;
  return (prose(text.join(" ")) + shown).trim();
}

function rowsOf(map: YAMLMap, path = ""): string[][] {
  return map.items.flatMap(({ key, value }, at) => {
    if (!isScalar(key)) return [];
    const name = path + String(key.value);
    // The parser attaches the comment above the first key of a nested map to that map.
    const description = descriptionOf((at === 0 ? map.commentBefore : undefined) ?? key.commentBefore ?? "");
    if (!isMap(value) || value.items.length === 0)
      return [[code(name), code(JSON.stringify(value)), description]];
    return [...(description === "" ? [] : [[code(name), "", description]]), ...rowsOf(value, `${name}.`)];
  });
}

export function helmValuesPage(): string[] {
  const { contents } = parseDocument(sourceText("deploy/helm/values.yaml"));
  return [
    "# Helm values",
    generatedMark,
    "This page lists the values of the [Helm chart](helm.md). The chart rejects unknown values, and values that would have no effect. Values other than passwords can contain templates that use Helm's objects, such as `{{ .Release.Name }}`.",
    table(["Value", "Default", "Description"], isMap(contents) ? rowsOf(contents) : []),
  ];
}
