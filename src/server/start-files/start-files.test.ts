import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { parseCommandLine } from "../../config/parse";
import type { Member } from "../../member/member";
import { StartFiles } from "./start-files";

const member = {
  storage: { encryption: { status: () => ({}) } },
  state: { cluster: { members: () => [1, 2, 3] } },
} as unknown as Member;

test.each([
  ["old", "old new", undefined],
  ["old new", "new old", undefined],
  ["new old", "new", undefined],
  ["old", "new old", "failed"],
  ["old new", "new", "failed"],
] as const)(
  "only a skipped step of a secret's rotation is reported: %j to %j",
  async (before, after, state) => {
    const path = join(scratchDir("start-files"), "secret");
    const write = (names: string) =>
      writeFileSync(
        path,
        names
          .split(" ")
          .map((name) => Bun.SHA256.hash(name, "hex"))
          .join("\n"),
      );
    write(before);
    const parsed = parseCommandLine(
      ["--name=m1", "--peers=127.0.0.1:2380", `--cluster-secret-file=${path}`],
      {},
    );
    if (parsed.kind !== "server") throw new Error(JSON.stringify(parsed));
    const files = new StartFiles(parsed.options);
    expect(await files.check(member)).toBeUndefined();
    write(after);
    expect((await files.check(member))?.state).toBe(state);
  },
);
