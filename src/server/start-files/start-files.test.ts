import { expect, spyOn, test } from "bun:test";
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { systemClock } from "../../base/system";
import { parseCommandLine } from "../../config/parse";
import type { Member } from "../../member/member";
import { TestCa } from "../../transport/tls/test-support";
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

function startFilesOf(...flags: string[]): StartFiles {
  const parsed = parseCommandLine(flags, {});
  if (parsed.kind !== "server") throw new Error(JSON.stringify(parsed));
  return new StartFiles(parsed.options);
}

test("a connected member could not rejoin once its peer certificate has expired, or has another CA", async () => {
  const directory = scratchDir("start-files");
  const ca = new TestCa(directory);
  const { certFile, keyFile } = ca.issue("peer");
  const flags = [
    "--listen-peer-urls=https://127.0.0.1:2",
    `--peer-cert-file=${certFile}`,
    `--peer-key-file=${keyFile}`,
    `--peer-trusted-ca-file=${ca.caFile}`,
  ];
  const problemOf = async (files: StartFiles, isConnected = true) => {
    const cluster = { members: () => [{ ID: 2n, peerURLs: ["https://m2:2380"] }] };
    const self = {
      storage: member.storage,
      state: { cluster },
      newestLevelOf: () => (isConnected ? 7 : undefined),
    };
    return (await files.check(self as unknown as Member))?.forRoot?.text;
  };
  const files = startFilesOf(...flags);
  expect(await problemOf(files)).toBeUndefined();
  {
    using _ = spyOn(systemClock, "wallMs").mockReturnValue(Date.now() + 400 * 86_400_000);
    expect(await problemOf(files)).toContain(`${certFile} has expired`);
    expect(await problemOf(files, false)).toBeUndefined();
  }
  new TestCa(directory, "other").issue("peer");
  expect(await problemOf(files)).toContain("lacks its CA");
  expect(await problemOf(startFilesOf(...flags))).toBeUndefined();
});

test("a configuration file with a log file in a missing directory would not start", async () => {
  const directory = scratchDir("start-files");
  const path = join(directory, "keelson.yaml");
  writeFileSync(path, `log-outputs: [${directory}/keelson.log]`);
  const files = startFilesOf(`--config-file=${path}`);
  expect(await files.check(member)).toBeUndefined();
  writeFileSync(path, `log-outputs: [${directory}/missing/keelson.log]`);
  expect((await files.check(member))?.forRoot?.text).toContain(`${directory}/missing does not exist`);
});

test("a member whose log directory was deleted would not start", async () => {
  const directory = join(scratchDir("start-files"), "logs");
  mkdirSync(directory);
  const files = startFilesOf(`--log-outputs=stderr,${directory}/keelson.log`);
  expect(await files.check(member)).toBeUndefined();
  rmSync(directory, { recursive: true });
  expect((await files.check(member))?.forRoot?.text).toContain(`${directory} does not exist`);
  mkdirSync(directory);
  expect(await files.check(member)).toBeUndefined();
});
