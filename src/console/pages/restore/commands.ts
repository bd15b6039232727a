/** The `keelson restore` commands that do the same as the pages of a preview. */
import { isUtf8 } from "node:buffer";
import { Problem } from "../../../api/http/problem";
import { timeText } from "../../../backup/json";
import type { Preview, PreviewOrigin } from "../../../service/restore/preview";
import type { Command } from "../../components/values";
import { argumentOf, type Connection, keelson } from "../keys/commands";

/** A flag with a quoted value, or nothing if the value is undefined. */
export function flagText(name: string, value: string | undefined): string[] {
  return value === undefined ? [] : [`--${name} ${argumentOf(Buffer.from(value.replaceAll("\0", "")))!}`];
}

export const identityFlag = "--identity key.txt";

function sourceFlags(origin: Exclude<PreviewOrigin, { kind: "deletion" }>): string[] {
  switch (origin.kind) {
    case "history":
      if (origin.undo !== undefined) return flagText("undo", origin.undo.restore);
      return origin.moment ? flagText("to", origin.moment.name) : [`--to-revision ${origin.revision}`];
    case "snapshot":
      return flagText("snapshot", origin.name);
    case "file":
      return [...flagText("file", origin.name), ...(origin.name.endsWith(".age") ? [identityFlag] : [])];
    case "undo":
      return flagText("undo", origin.restore);
    case "backup": {
      const { name, revision, timeMs, series } = origin.point;
      const point = [
        ...flagText("backup", name),
        ...flagText("to-revision", revision?.toString()),
        ...flagText("to-time", timeMs === undefined ? undefined : timeText(timeMs)),
      ];
      return [
        ...(point.length === 0 ? ["--latest"] : point),
        ...flagText("from", origin.destination),
        ...flagText("series", series),
        ...(origin.needsIdentity ? [identityFlag] : []),
      ];
    }
  }
}

export function restoreCommand(connection: Connection, { origin }: Preview, flags: string): Command {
  if (origin.kind === "deletion")
    throw new Problem("conflict", "The preview has only the keys of a deletion.", {
      fix: "To recreate them, select it under Open previews on the Restore page.",
    });
  return keelson(connection, ["restore", ...sourceFlags(origin), flags].join(" "));
}

/** For a key or prefix. Undefined if it is binary, because `keelson restore` accepts only text. */
export function keysCommand(
  connection: Connection,
  preview: Preview,
  kind: "key" | "prefix",
  name: Uint8Array,
  flags: string,
): Command | undefined {
  if (!isUtf8(name) || name.includes(0)) return undefined;
  const [scope] =
    name.length === 0
      ? ["--keys-only"]
      : flagText(kind === "key" ? "only-key" : "prefix", Buffer.from(name).toString());
  return restoreCommand(connection, preview, `${scope} ${flags}`);
}
