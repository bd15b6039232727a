/** `keelson --check`: shows the effective settings and where each comes from. It starts nothing and changes nothing. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { hasMember } from "../member/data-directory";
import { systemDisk } from "../storage/disk";
import { silentLogger } from "../log";
import type { ServerOptions } from "../server-options";
import { TlsFiles } from "../transport/tls/tls-files";
import { type FlagName, logStreams } from "./flags";
import { readTokenFile } from "./token-file";

export interface Check {
  readonly options: ServerOptions;
  readonly warnings: readonly string[];
  readonly json: boolean;
}

/** Where the command writes its output. Tests replace it. */
export interface CheckOutput {
  out(text: string): void;
  error(text: string): void;
}

const processOutput: CheckOutput = {
  out: (text) => void process.stdout.write(text),
  error: (text) => void process.stderr.write(text),
};

/** Shows the settings. Returns the exit code, which is 2 when a start with these settings would fail. */
export function showSettings(check: Check, output: CheckOutput = processOutput): number {
  const { options, warnings, json } = check;
  const settings = Object.entries(options.effectiveFlags).map(([name, value]) => ({
    name,
    value,
    from: options.settingOrigins[name] ?? "default",
  }));
  // A member with data ignores the flags for a first start, so errors in them do not matter.
  const problem = (hasData(options) ? undefined : options.beginningProblem) ?? fileProblem(options);
  if (json) output.out(`${JSON.stringify({ settings, warnings, ...(problem && { problem }) })}\n`);
  else {
    const width = (texts: readonly string[]): number => Math.max(...texts.map((text) => text.length));
    const nameWidth = width(settings.map(({ name }) => name));
    const valueWidth = Math.min(width(settings.map(({ value }) => value)), 48);
    const lines = settings.map(
      ({ name, value, from }) => `${name.padEnd(nameWidth)}  ${value.padEnd(valueWidth)}  ${from}\n`,
    );
    output.out(lines.join(""));
    output.error(warnings.map((warning) => `warning: ${warning}\n`).join(""));
  }
  if (problem === undefined) return 0;
  output.error(`keelson: ${problem}\n`);
  return 2;
}

/** Checks the files that the settings refer to. Returns the first problem that would make a start fail. */
function fileProblem(options: ServerOptions): string | undefined {
  const { adminTokenFile, logOutputs, logRotation, settingOrigins, clientTls, peerTls } = options;
  const shownAs = (name: FlagName): string => settingOrigins[name] ?? `--${name}`;
  // With log rotation, the server creates the missing folder itself.
  const files = logRotation === undefined ? logOutputs.filter((output) => !logStreams.has(output)) : [];
  const homeless = files.find((file) => !existsSync(dirname(file)));
  if (homeless !== undefined) return `${shownAs("log-outputs")}: ${homeless}: its folder does not exist`;
  try {
    if (adminTokenFile !== undefined) readTokenFile(adminTokenFile, shownAs("admin-token-file"));
    for (const tls of [clientTls, peerTls]) {
      // Self-signed certificates are not checked, because the server generates them when it starts.
      if (tls !== undefined && tls.selfSigned === undefined) new TlsFiles(tls, silentLogger).current();
    }
  } catch (error) {
    return (error as Error).message;
  }
  return undefined;
}

function hasData({ dataDirectory, walDirectory }: ServerOptions): boolean {
  const directories = {
    dataDirectory,
    ...(walDirectory === undefined ? {} : { logDirectory: walDirectory }),
  };
  try {
    return hasMember(directories, systemDisk());
  } catch {
    // A directory that cannot be read has no data that this member could use.
    return false;
  }
}
