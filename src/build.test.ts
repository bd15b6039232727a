/**
 * Builds the executable and checks that it ignores files of the working directory, and that a rebuild gives
 * the same bytes.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative, resolve } from "node:path";
import { buildExecutable } from "../test/tools/executable";
import { isFullLevel } from "../test/tools/level";
import { isTestFile } from "../test/tools/suites";
import { deploymentFiles, deploymentKinds } from "./deploy/files";

const root = dirname(import.meta.dir);
let folder: string;
let executable: string;

async function run(command: readonly string[], cwd: string): Promise<{ code: number; text: string }> {
  const child = Bun.spawn([...command], { cwd, stdout: "pipe", stderr: "pipe", stdin: "ignore" });
  const [output, errors, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ]);
  return { code, text: output + errors };
}

/** The working directory is outside the checkout, because it must not affect the result. */
const build = (checkout: string, ...flags: string[]) =>
  run([process.execPath, join(checkout, "src/build.ts"), ...flags], folder);

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "keelson-build-"));
  executable = resolve(process.env["KEELSON_BINARY"] || buildExecutable());
});
afterAll(() => rmSync(folder, { recursive: true }));

const sum = (path: string) => createHash("sha256").update(readFileSync(path)).digest("hex");

test("invalid flags produce a one-line error", async () => {
  for (const flags of [["--outfle=x"], ["--target=linux"], [`--outfile=${folder}`]]) {
    const { code, text } = await build(root, ...flags);
    expect([code, text.split("\n").length]).toEqual([2, 2]);
    expect(text).toStartWith("build: ");
  }
});

test("the checksum file matches the executable", () => {
  expect(readFileSync(`${executable}.sha256`, "utf8")).toBe(`${sum(executable)}  ${basename(executable)}\n`);
});

/** Replaces the previous copy, so that the path stays the same and all files get new times. */
function copyCheckout({ withTests }: { withTests: boolean }): string {
  const checkout = join(folder, "elsewhere");
  rmSync(checkout, { recursive: true, force: true });
  mkdirSync(checkout);
  for (const name of ["src", "web", "CHANGELOG.md", "package.json", "tsconfig.json", "bunfig.toml"]) {
    const filter = (path: string) => withTests || !isTestFile(relative(root, path));
    cpSync(join(root, name), join(checkout, name), { recursive: true, filter });
  }
  // Copied, not linked: the bundler resolves links, and the real paths would get
  // into the names of the chunks.
  const { packages } = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
    packages: Record<string, { dev?: boolean }>;
  };
  const tools = /^$|\/(?:bun|typescript|@oven\/.*)$/;
  for (const [path, { dev }] of Object.entries(packages)) {
    // The AOT compiler uses type declarations, so they can affect the machine code.
    const isNeeded = dev !== true || path.includes("/@types/");
    if (!isNeeded || tools.test(path) || !existsSync(join(root, path))) continue;
    cpSync(join(root, path), join(checkout, path), { recursive: true });
  }
  return checkout;
}

async function checksumOfBuild(checkout: string, name: string, ...flags: string[]): Promise<string> {
  const outfile = join(folder, name);
  expect(await build(checkout, "--outfile", outfile, ...flags)).toMatchObject({ code: 0 });
  expect(readFileSync(outfile).includes(checkout)).toBe(false);
  return sum(outfile);
}

test("the JIT build is reproducible in another directory, under another name and without test files", async () => {
  const first = await checksumOfBuild(root, "first", "--jit");
  expect(await checksumOfBuild(copyCheckout({ withTests: false }), "second", "--jit")).toBe(first);
});

// The AOT compiler's output depends on the path of the checkout; see `runtime.md`.
if (isFullLevel)
  test("the AOT build is reproducible with other file times, under another name and without test files", async () => {
    const first = await checksumOfBuild(copyCheckout({ withTests: true }), "first");
    expect(await checksumOfBuild(copyCheckout({ withTests: false }), "second")).toBe(first);
  });

test.each([...deploymentKinds])("the executable contains all deployment files for %s", async (kind) => {
  const directory = join(folder, kind);
  expect(await run([executable, "init", kind, directory], folder)).toMatchObject({ code: 0 });
  const expected = deploymentFiles(kind, undefined, directory);
  const written = [...expected.keys()].map((path) => readFileSync(join(directory, path), "utf8"));
  expect(written).toEqual([...expected.values()]);
});

test("the executable starts when its working directory has been deleted", async () => {
  const gone = join(folder, "gone");
  mkdirSync(gone);
  const script = 'rmdir "$1" && exec "$0" --check --data-dir /data --log-outputs stdout';
  const { code, text } = await run(["sh", "-c", script, executable, gone], gone);
  expect({ code, text }).toMatchObject({ code: 0, text: expect.stringContaining("/data") });
});

test.if(process.platform === "linux")(
  "a server gets its runtime settings, and keeps its name and descriptors",
  async () => {
    const link = join(folder, "etcd");
    symlinkSync(executable, link);
    const config = join(folder, "config.yaml");
    const url = "http://127.0.0.1:0";
    writeFileSync(
      config,
      `data-dir: ${join(folder, "tuned")}\nlisten-client-urls: ${url}\nlisten-peer-urls: ${url}\n`,
    );
    const member = Bun.spawn(["sh", "-c", 'exec "$0" --config-file /dev/fd/7 7<"$1"', link, config], {
      env: { ...process.env, MIMALLOC_PURGE_DELAY: "7" },
      stderr: "ignore",
    });
    try {
      while (!existsSync(join(folder, "tuned/log")) && member.exitCode === null) await Bun.sleep(20);
      const read = (name: string) => readFileSync(`/proc/${member.pid}/${name}`, "utf8").split(/[\0\n]/);
      expect(read("comm")[0]).toBe("etcd");
      expect(read("cmdline")).toEqual([link, "--config-file", "/dev/fd/7", ""]);
      expect(read("environ")).toContainValues(["BUN_GC_TIMER_INTERVAL=3000", "MIMALLOC_PURGE_DELAY=7"]);
    } finally {
      member.kill("SIGKILL");
      await member.exited;
    }
  },
);

test("no file in the working directory is executed or read", async () => {
  const trap = join(folder, "trap");
  mkdirSync(trap);
  const code = `require("node:fs").writeFileSync(${JSON.stringify(join(folder, "ran"))}, "");\nconsole.log("ran");`;
  const files: Record<string, string> = {
    "bunfig.toml": 'preload = ["./x.js"]\n[run]\npreload = ["./x.js"]\n',
    "x.js": code,
    ".env": "ETCD_DATA_DIR=/from/dot/env\nKEELSON_NO_SUCH_THING=1\nBUN_OPTIONS=--preload=./x.js\n",
    ".env.local": "KEELSON_ELECTION_TIMEOUT=7\n",
    "tsconfig.json": '{"compilerOptions":{"paths":{"*":["./x.js"]}}}',
    "package.json": '{"name":"x","imports":{"#*":"./x.js"},"main":"./x.js"}',
    "main.ts": code,
    "main.js": code,
    "index.js": code,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(trap, name), text);
  for (const command of [["--version"], ["--help"], ["snapshot", "--help"], ["bench", "--help"]]) {
    const { code: exitCode, text } = await run([executable, ...command], trap);
    expect({ command, exitCode, ran: /\bran\b/.test(text) }).toEqual({ command, exitCode: 0, ran: false });
  }
  // The trap's `.env.local` sets an election timeout of 7 ms. If the server read that
  // file, it would refuse to start.
  const logFile = join(folder, "log");
  const member = Bun.spawn(
    [
      executable,
      `--data-dir=${join(folder, "data")}`,
      "--listen-client-urls=http://127.0.0.1:0",
      "--listen-peer-urls=http://127.0.0.1:0",
    ],
    { cwd: trap, stdout: "ignore", stderr: Bun.file(logFile), stdin: "ignore" },
  );
  const log = () => readFileSync(logFile, "utf8");
  while (!log().includes("ready to serve client requests") && member.exitCode === null) await Bun.sleep(20);
  member.kill("SIGTERM");
  expect(await member.exited).toBe(0);
  expect(log()).toContain("ready to serve client requests");
  expect(log()).not.toContain("/from/dot/env");
  expect(await Bun.file(join(folder, "ran")).exists()).toBe(false);
});
