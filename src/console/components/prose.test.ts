import { expect, test } from "bun:test";
import { Prose } from "./prose";

test.each([
  "Run [keelson top --list slow] to see where the time is spent.",
  "Run [keelson snapshot save backup.db], and start the members with [--backup-schedule 1h] [--backup-to DIR].",
  "Start all members with [--auto-compaction-retention=1h]. Then run: [keelson ctl alarm disarm]",
  "Restart one member with [--force-new-cluster], or restore a backup.",
  "Start all members with [KEELSON_AUTO_COMPACTION_RETENTION=1h].",
  "keelson is unreachable, and so is db--one.",
])("formats the bracketed parts as code: %s", (marked) => {
  const { text } = Prose({ text: marked.replace(/[[\]]/g, "") });
  expect(text.replaceAll(/<code[^>]*>/g, "[").replaceAll("</code>", "]")).toBe(marked);
});

test("text in backticks is code, and markup in it is escaped", () => {
  expect(Prose({ text: "<i> run `a <b>`" }).text).toBe(
    '&lt;i&gt; run <code class="literal">a &lt;b&gt;</code>',
  );
});
