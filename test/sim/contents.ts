/**
 * Checksums of the bytes that a run produces. The trace hash covers only times and Raft positions, and the checks read
 * data with the product's own decoders. So neither notices if two builds encode the same data differently.
 */
import type { Database } from "bun:sqlite";
import { EncodedMessage } from "../../src/proto/encoded-message";

export type Contents = Record<"files" | "rows" | "responses", number>;

let contents: Contents | undefined;

/** Outside this function, nothing is recorded. */
export async function withContents<Result>(
  run: () => Promise<Result>,
): Promise<Result & { readonly contents: Contents }> {
  contents = { files: 0, rows: 0, responses: 0 };
  try {
    return { ...(await run()), contents };
  } finally {
    contents = undefined;
  }
}

function add(kind: keyof Contents, data: Uint8Array | string): void {
  // This checksum is native code of the runtime, so it is the same in every build.
  if (contents !== undefined) contents[kind] = Bun.hash.crc32(data, contents[kind]);
}

function addValue(kind: keyof Contents, value: unknown): void {
  if (value instanceof Uint8Array) add(kind, value);
  else if (value instanceof EncodedMessage) for (const chunk of value.chunks) add(kind, chunk);
  else if (typeof value === "object" && value !== null)
    for (const field of Object.values(value)) addValue(kind, field);
  else add(kind, `${String(value)},`);
}

export function recordWrite(bytes: Uint8Array): void {
  add("files", bytes);
}

export function recordResponse(response: unknown): void {
  if (contents !== undefined) addValue("responses", response);
}

export function recordRows(database: Database): void {
  if (contents === undefined) return;
  const tables = database.query("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name").values();
  for (const [name] of tables) addValue("rows", database.query(`SELECT * FROM "${String(name)}"`).values());
}
