/** An image without a container engine: one executable, its libraries, and the settings of the Dockerfile. */
import { chmodSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { buildExecutable } from "../../tools/executable";
import { repositoryDir, runToEnd, which } from "../../tools/install";
import { scratchDir } from "../../tools/server";

export interface Image {
  /** Its root file system. It has no shell. */
  readonly directory: string;
  readonly entrypoint: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** Also its group. It owns the working directory. */
  readonly uid: number;
  readonly workingDir: string;
  readonly healthCheck: readonly string[];
}

/** The program in each image that drops the privileges. */
export const setprivPath = "/.setpriv";

function addProgram(directory: string, source: string, target: string): void {
  const libraries = runToEnd(["ldd", source]).match(/\/\S+/g) ?? [];
  for (const [from, to] of [[source, target], ...libraries.map((path) => [path, path] as const)] as const) {
    mkdirSync(dirname(join(directory, to)), { recursive: true });
    copyFileSync(from, join(directory, to));
  }
}

/** Returns the image that `docker build` would make, around `executable`. */
export function keelsonImage(executable = process.env["KEELSON_BINARY"] || buildExecutable()): Image {
  const dockerfile = readFileSync(join(repositoryDir, "Dockerfile"), "utf8").replaceAll("\\\n", " ");
  const stage = dockerfile.slice(dockerfile.lastIndexOf("\nFROM "));
  const setting = (pattern: RegExp): string => pattern.exec(stage)![1]!;
  const variables = setting(/^ENV (.*)$/m).matchAll(/(\w+)=(\S*)/g);
  const uid = Number(setting(/--uid (\d+)/));
  const workingDir = setting(/^WORKDIR (.*)$/m);

  const directory = scratchDir("image");
  chmodSync(directory, 0o755);
  addProgram(directory, executable, "/usr/local/bin/keelson");
  addProgram(directory, which("setpriv")!, setprivPath);
  mkdirSync(join(directory, "etc"));
  writeFileSync(join(directory, "etc/nsswitch.conf"), "hosts: files dns\n");
  writeFileSync(join(directory, "etc/passwd"), `keelson:x:${uid}:${uid}::${workingDir}:/usr/sbin/nologin\n`);
  return {
    directory,
    entrypoint: JSON.parse(setting(/^ENTRYPOINT (.*)$/m)) as string[],
    env: {
      PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      HOME: workingDir,
      ...Object.fromEntries(Array.from(variables, ([, name, value]) => [name!, value!])),
    },
    uid,
    workingDir,
    healthCheck: JSON.parse(setting(/^HEALTHCHECK .* CMD (.*)$/m)) as string[],
  };
}
