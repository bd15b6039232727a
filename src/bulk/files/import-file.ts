/** Parses an import file in any format. Parsing blocks, so the server does it in a Worker (`uploaded-keys.ts`). */
import { Problem } from "../../api/http/problem";
import type { PackedKeys } from "../packed-keys";
import { detectFormat, isJsonMap } from "./detect-format";
import { readEnv } from "./env-file";
import { readEtcdctlText } from "./etcdctl-text";
import { type FileText, hasCharacter, readFileText, startsWith } from "./file-text";
import {
  type FormatChoice,
  type ImportFormat,
  type ReadOptions,
  supportedFormats,
  yamlEnd,
  yamlLease,
  yamlStart,
} from "./formats";
import { FoundKeys } from "./found-keys";
import { readJsonList } from "./json-list";
import { readJsonMap } from "./json-map";

export interface ImportFile {
  readonly keys: PackedKeys;
  /** The number of keys that are not in `keys`, because they may belong to a lock or an election. */
  readonly locks: number;
  readonly format: ImportFormat;
  readonly encoding: string;
  /** Reasons why the keys may be incomplete or not as intended. */
  readonly warnings: readonly string[];
}

const readAs: Readonly<Record<string, string>> = {
  json: "JSON",
  yaml: "YAML",
  env: "a .env file",
  etcdctl: "etcdctl plain output",
};

/** Throws a Problem that states the line, the cause and the supported formats. May overwrite `bytes`. */
export async function readImport(bytes: Uint8Array, options: ReadOptions = {}): Promise<ImportFile> {
  const { name = "", format: specified = "auto" } = options;
  const found = new FoundKeys();
  let choice = specified;
  try {
    const file = readFileText(bytes, options.encoding, found);
    if (!hasCharacter(file.text, /\S/)) throw new Problem("bad-body", "The file is empty.");
    if (choice === "auto") choice = detectFormat(file.text, name);
    if (/\.properties$/i.test(name))
      found.warn("Java properties syntax is not supported. Check values with quotes, backslashes or #.");
    const format = await readKeys(file, choice, found, options);
    return {
      keys: found.keys,
      locks: found.locks,
      format,
      encoding: file.encoding,
      warnings: found.warnings,
    };
  } catch (error) {
    if (!(error instanceof Problem) || error.details.fix !== undefined) throw error;
    const detected = choice === specified ? "" : `The file was read as ${readAs[choice]}. `;
    throw new Problem("bad-body", error.message, { fix: detected + supportedFormats });
  }
}

function isTruncatedExport(yaml: Buffer): boolean {
  const end = yaml.lastIndexOf(`\n${yamlEnd}`);
  return yaml.includes(`\n${yamlStart}`, end + 1) || (end === -1 && startsWith(yaml, yamlStart));
}

async function readKeys(
  file: FileText,
  choice: Exclude<FormatChoice, "auto">,
  found: FoundKeys,
  { format, indexLists = false }: ReadOptions,
): Promise<ImportFormat> {
  const { text } = file;
  switch (choice) {
    case "json":
    case "ndjson":
      if (choice === "ndjson" || !isJsonMap(text)) return readJsonList(text, found, undefined);
      readJsonMap(text, found, indexLists);
      return "json-map";
    case "json-list":
    case "etcdctl-json":
    case "consul":
      return readJsonList(text, found, choice);
    case "json-map":
      readJsonMap(text, found, indexLists);
      break;
    case "yaml":
      // Unlike JSON, YAML that ends in the middle of a value is still valid.
      if (isTruncatedExport(text))
        throw new Problem("bad-body", "The export is truncated, so its last value may be incomplete.", {
          fix: `Export the keys again. If you shortened the file on purpose, append the line "${yamlEnd}".`,
        });
      if (text.includes(`\n${yamlLease}`))
        found.warn("Some keys had a lease. Keys that the import writes will not expire.");
      (await import("./yaml-file")).readYaml(text, found, indexLists);
      break;
    case "env":
      readEnv(text, found);
      break;
    case "etcdctl":
      readEtcdctlText(file, found, format === "etcdctl");
  }
  return choice;
}
