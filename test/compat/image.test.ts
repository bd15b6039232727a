/** What the Dockerfile sets, and the manual's commands around it, read by the real parser: there may be no engine to run them. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../package.json";
import { parseCommandLine } from "../../src/config/parse";
import { etcdLevel } from "../../src/base/version";
import { repositoryDir } from "../tools/install";
import { manualBlock, manualPages, pageText } from "../tools/manual";

const text = (path: string) => readFileSync(join(repositoryDir, path), "utf8").replaceAll("\\\n", " ");

/** The instructions of each stage, by its name. */
const stages = new Map(
  text("Dockerfile")
    .split(/^FROM /m)
    .slice(1)
    .map((stage) => {
      const [first = "", ...lines] = stage.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
      return [/ AS (\S+)$/.exec(first)![1]!, lines] as const;
    }),
);

const valuesOf = (stage: string, instruction: string): string[] =>
  stages
    .get(stage)!
    .filter((line) => line.startsWith(`${instruction} `))
    .map((line) => line.slice(instruction.length + 1));

const environment = Object.fromEntries(
  valuesOf("keelson", "ENV")
    .flatMap((line) => line.split(/\s+/))
    .map((one) => [one.slice(0, one.indexOf("=")), one.slice(one.indexOf("=") + 1)]),
) as Record<string, string>;

function started(argv: readonly string[], env: Readonly<Record<string, string>> = {}) {
  const command = parseCommandLine(argv, { ...environment, ...env });
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  return command.options;
}

test("Keelson's image is the default build target, and keeps its defaults when flags are added", () => {
  expect([...stages.keys()].at(-1)).toBe("keelson");
  expect(valuesOf("keelson", "ENTRYPOINT")).toEqual(['["keelson"]']);
  expect(valuesOf("keelson", "CMD")).toEqual([]);
  expect(started(["--name=m1"])).toMatchObject({
    name: "m1",
    dataDirectory: "/var/lib/keelson/data",
    advertiseClientUrls: ["http://localhost:2379"],
  });
  expect(started(["--data-dir=/data"]).dataDirectory).toBe("/data");
  expect(started([], { ETCD_DATA_DIR: "/data" }).dataDirectory).toBe("/data");
  expect(started([], { KEELSON_DATA_DIR: "/data" }).dataDirectory).toBe("/data");
});

test("the image builds without BuildKit's variables, and its user is a number, as runAsNonRoot requires", () => {
  expect(text("Dockerfile")).not.toMatch(/\$BUILDPLATFORM|build -- --target/);
  expect(valuesOf("keelson", "USER")).toEqual([/--uid (\d+)/.exec(text("Dockerfile"))![1]!]);
});

test("the image is compiled ahead of time, on its own platform", () => {
  expect(text("Dockerfile")).not.toContain("FROM --platform");
  expect(valuesOf("build", "RUN").join(" ")).not.toMatch(/--target|--jit/);
});

test("the drop-in image has etcd's user, command and programs", () => {
  expect(valuesOf("etcd", "USER")).toEqual([]);
  expect(valuesOf("etcd", "ENTRYPOINT")).toEqual([]);
  expect(valuesOf("etcd", "CMD")).toEqual(['["/usr/local/bin/etcd"]']);
  expect(valuesOf("etcd", "ENV")).toEqual([]);
  expect(valuesOf("etcd", "COPY")[0]).toEndWith(" /usr/local/bin/");
});

test("both images contain the license and the notices", () => {
  expect(valuesOf("build", "COPY").join(" ").split(" ")).toContain("LICENSE");
  expect(valuesOf("build", "RUN")).toContain("npx bun src/release/notices.ts dist/doc");
  for (const stage of ["etcd", "keelson"])
    expect(valuesOf(stage, "COPY")).toContain("--from=build /build/dist/doc/ /usr/share/doc/keelson/");
});

test("the build stage has the changelog, which is a page of the console", () => {
  expect(valuesOf("build", "COPY").join(" ").split(" ")).toContain("CHANGELOG.md");
});

test("the image listens only on loopback, unless it is told otherwise", () => {
  const { listenClientEndpoints, listenPeerEndpoints } = started([]);
  expect([...listenClientEndpoints, ...listenPeerEndpoints].map(({ url }) => url)).toEqual([
    "http://localhost:2379",
    "http://localhost:2380",
  ]);
});

test("the manual's container publishes its port only on loopback", () => {
  expect(manualBlock("container").match(/ -p \S+/g)).toEqual([" -p 127.0.0.1:2379:2379"]);
});

test("the manual's command builds the drop-in image for etcd", () => {
  const stage = /--target (\S+)/.exec(manualBlock("etcd image"))![1]!;
  expect(stages.get(stage)).toContain('CMD ["/usr/local/bin/etcd"]');
});

test("tags in the manual follow the releases", () => {
  const manual = manualPages.map(pageText).join("\n");
  const tags = [...manual.matchAll(/(?:\/etcd:|imageTag: )(\S+)/g)].map(([, tag]) => tag);
  expect(new Set(tags)).toEqual(new Set([`${etcdLevel}-0`]));
  const own = [...manual.matchAll(/(?<![\w-])keelson:(\d+\.[^\s`]*)/g)].map(([, tag]) => tag);
  expect(new Set(own)).toEqual(new Set([version]));
});
