/** Writes keys and values as a file that the import reads back unchanged. */
import { largeRequestBytes } from "../../api/memory-needs";
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { type Answer, jsonText } from "../../api/http/answer";
import { keyValueJson } from "../../api/http/key-json";
import { isLockKey } from "../../base/domain/lock-key";
import { type ExportFormat, yamlEnd, yamlLease, yamlStart } from "./formats";

const pieceCharacters = 64 * 1024;

interface Layout {
  readonly type: string;
  readonly start: string;
  entry(kv: KeyValue, position: number): string;
  /** Returns the text that replaces the entry, if the key is left out. */
  omission?(kv: KeyValue): string | undefined;
  end(count: number): string;
}

async function layoutOf(format: ExportFormat, revision: number): Promise<Layout> {
  const json = (kv: KeyValue): string => jsonText(keyValueJson(kv));
  switch (format) {
    case "ndjson":
      return {
        type: "application/x-ndjson",
        start: "",
        entry: (kv) => `${json(kv)}\n`,
        end: (count) => `{"end":true,"revision":"${revision}","count":"${count}","more":false}\n`,
      };
    case "json":
      return {
        type: "application/json",
        start: `{"revision":"${revision}","keys":[`,
        entry: (kv, position) => `${position === 0 ? "" : ",\n"}${json(kv)}`,
        end: (count) => `],"count":"${count}","more":false}\n`,
      };
    case "yaml": {
      const { yamlEntry } = await import("./yaml-entry");
      return {
        type: "application/yaml",
        start: `${yamlStart} ${revision}\n`,
        entry: ({ key, value, lease }) => (lease === 0n ? "" : `${yamlLease}\n`) + yamlEntry(key, value),
        // YAML does not state the lease, so an import could not recognize the key.
        omission: ({ key, lease }) =>
          isLockKey(toBinaryString(key), lease)
            ? "# A key is omitted here, because it may belong to a lock or an election.\n"
            : undefined,
        end: (count) => `${yamlEnd} ${count} keys\n`,
      };
    }
  }
}

/** The memory of an export. With a search, it also holds the names of the matching keys. */
export function exportMemoryBytes(hasSearch: boolean): number {
  return (hasSearch ? 2 : 1) * largeRequestBytes;
}

/** Streams the export file. An interrupted download lacks the closing line, so an import can detect it. */
export async function exportAnswer(
  keys: AsyncGenerator<KeyValue, void>,
  revision: number,
  format: ExportFormat,
): Promise<Answer> {
  const layout = await layoutOf(format, revision);
  // Read the first key before sending headers, so that an early error still gets its HTTP status.
  const first = await keys.next();
  return {
    status: 200,
    headers: {
      "content-type": layout.type,
      "content-disposition": `attachment; filename="keys-r${revision}.${format}"`,
      "cache-control": "no-store",
    },
    body: async (writer) => {
      let count = 0;
      let text = layout.start;
      const pace = pacer();
      try {
        for (let next = first; !next.done; next = await keys.next()) {
          text += layout.omission?.(next.value) ?? layout.entry(next.value, count++);
          await pace();
          if (text.length < pieceCharacters) continue;
          const piece = text;
          text = "";
          if (!writer.write(piece)) await writer.drained();
          if (writer.over) return;
        }
      } finally {
        await keys.return();
      }
      writer.write(text + layout.end(count));
    },
  };
}
