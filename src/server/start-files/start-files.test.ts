import { expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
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

test("a stop check asks the key source that the configuration file names now, and nothing else runs it", async () => {
  const directory = scratchDir("start-files");
  const [path, mark] = [join(directory, "keelson.yaml"), join(directory, "ran")];
  writeFileSync(join(directory, "key"), Bun.SHA256.hash("key", "hex"));
  const working = `encryption-key-command: cat ${directory}/key`;
  writeFileSync(path, working);
  const parsed = parseCommandLine([`--config-file=${path}`], {});
  if (parsed.kind !== "server") throw new Error(JSON.stringify(parsed));
  const files = new StartFiles(parsed.options);
  let ask!: () => Promise<void>;
  files.follow({
    calls: { answer: (_: unknown, handler: typeof ask) => (ask = handler) },
    storage: { ...member.storage, restartFiles: { include() {} } },
  } as unknown as Member);
  const problemWith = async (setting: string) => {
    writeFileSync(path, setting);
    await ask();
    return (await files.check(member))?.forRoot?.text;
  };
  const failing = `encryption-key-command: touch ${mark}; exit 7`;
  writeFileSync(path, failing);
  expect([await files.check(member), existsSync(mark)]).toEqual([undefined, false]);
  expect(await problemWith(failing)).toContain("exited with code 7");
  expect(await problemWith(working)).toBeUndefined();
  expect(await problemWith(`encryption-kms-endpoint: unix://${directory}/none`)).toContain(
    "socket not found",
  );
});
