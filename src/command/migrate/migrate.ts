/** The command `keelson migrate`: its flags, signals and output. */
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { Command } from "commander";
import type { ClientOptions } from "../../client/grpc-client";
import { systemDisk } from "../../storage/disk";
import { BadUsage } from "../../config/bad-usage";
import { type ConnectionFlags, connectionFlags, endpointDefault, readConnection } from "../connection-flags";
import { addMemberFlags, type MemberFlags, newMemberOf } from "../snapshot/member-flags";
import {
  type OutputFlags,
  print,
  runProgram,
  tell,
  withOutputFlags,
  withProgress,
} from "../framework/report";
import { chooseTarget } from "./choose-target";
import { migrateDirectory } from "./from-directory";
import { KeelsonTarget } from "./keelson-target";
import { Move } from "./live-migration";
import { Store } from "./store";
import type { Display } from "./target";
import { convertToEtcd } from "./to-etcd";

interface Flags extends OutputFlags, ConnectionFlags, Omit<MemberFlags, "dataDir"> {
  readonly from?: string;
  readonly to?: string;
  readonly cutOver?: boolean;
  readonly freezeSource?: boolean;
  readonly overwrite?: boolean;
  readonly release?: boolean;
  readonly workDir: string;
  readonly toCacert?: string;
  readonly toCert?: string;
  readonly toKey?: string;
  readonly toUser?: string;
  readonly fromDataDir?: readonly string[];
  readonly fromWalDir?: readonly string[];
  readonly allowMinority?: boolean;
  readonly dataDir?: string;
  readonly toEtcd?: boolean;
}

const programName = "keelson migrate";
const runningGroup = "Between running clusters:";
const stoppedGroup = "From a stopped etcd:";
const examples = `
Examples:
  keelson migrate --from etcd1:2379 --to keelson1:2379
  keelson migrate --from keelson1:2379 --to etcd1:2379 --cut-over --freeze-source
  keelson migrate --from-data-dir /var/lib/etcd --data-dir /var/lib/keelson
  keelson migrate --to-etcd --data-dir /var/lib/etcd`;

const say = (line: string) => tell(programName, line);

/** Runs the command. Returns the exit code. */
export function runMigrate(argv: readonly string[]): Promise<number> {
  const collect = (path: string, before: readonly string[] = []) => [...before, path];
  const program = withOutputFlags(new Command(programName))
    .description("Move keys, leases, users and roles from etcd to Keelson, or back.")
    .configureOutput({ outputError: () => {} })
    .addHelpText("after", examples)
    .optionsGroup(runningGroup)
    .option("--from <endpoints>", `the cluster to copy and follow (default with --to: ${endpointDefault})`)
    .option("--to <endpoints>", `the new cluster to fill (default with --from: ${endpointDefault})`)
    .option("--cut-over", "cut over once the target has caught up; otherwise at Enter or SIGUSR2")
    .option("--freeze-source", "at the cut-over, make the source refuse writes (by a CORRUPT alarm)")
    .option("--overwrite", "replace the keys of a target that has its own")
    .option("--release", "the source is lost: let a half-filled Keelson take writes as it is")
    .option("--work-dir <directory>", "has room for a snapshot of the source", tmpdir());
  for (const [flags, text] of connectionFlags)
    if (!flags.startsWith("--endpoints")) program.option(flags, text);
  for (const flag of ["cacert <file>", "cert <file>", "key <file>", "user <name[:password]>"]) {
    program.option(`--to-${flag}`, `for the target, instead of --${flag.split(" ")[0]}`);
  }
  program
    .optionsGroup(stoppedGroup)
    .option("--from-data-dir <directory>", "etcd's --data-dir; once for each member of a majority", collect)
    .option("--from-wal-dir <directory>", "etcd's --wal-dir, if it had one; once for each of them", collect)
    .option("--allow-minority", "the other members are lost: accept that their last writes may be")
    .option("--data-dir <directory>", "where the new member's data will lie: empty, or etcd's own");
  addMemberFlags(program);
  program
    .optionsGroup("From a stopped Keelson:")
    .option("--to-etcd", "convert --data-dir and --wal-dir to etcd's format, in place");
  program.action((flags: Flags) => {
    if (flags.toEtcd === true) return toEtcd(flags, program);
    const isStopped = flags.fromDataDir !== undefined;
    const foreign = program.options.find(
      (option) =>
        option.helpGroupHeading === (isStopped ? runningGroup : stoppedGroup) &&
        program.getOptionValueSource(option.attributeName()) === "cli",
    );
    if (foreign !== undefined) {
      throw new BadUsage(
        isStopped
          ? `${foreign.long} does not go with --from-data-dir`
          : `${foreign.long} needs --from-data-dir; a running cluster moves to a running one (--from, --to)`,
      );
    }
    if (isStopped) return fromDirectory(flags);
    if (flags.from === undefined && flags.to === undefined)
      throw new BadUsage("give --from, --to or --from-data-dir, or --to-etcd; see --help");
    return flags.release === true ? release(flags) : betweenClusters(flags);
  });
  return runProgram(program, argv);
}

async function fromDirectory(flags: Flags): Promise<void> {
  const {
    fromDataDir: directories = [],
    fromWalDir: walDirectories = [],
    allowMinority: allowsMinority = false,
    dataDir,
  } = flags;
  if (!dataDir) throw new BadUsage("--from-data-dir needs --data-dir, where the new member's data will lie");
  if (walDirectories.length > 0 && walDirectories.length !== directories.length) {
    throw new BadUsage("--from-wal-dir: give one for each --from-data-dir, in the same order");
  }
  const member = newMemberOf({ ...flags, dataDir });
  print(
    flags,
    await withProgress(flags, (progress) =>
      migrateDirectory({ directories, walDirectories, allowsMinority }, member, progress),
    ),
  );
}

async function toEtcd(flags: Flags, program: Command): Promise<void> {
  const foreign = program.options.find(
    (option) =>
      [runningGroup, stoppedGroup].includes(option.helpGroupHeading ?? "") &&
      !["dataDir", "walDir"].includes(option.attributeName()) &&
      program.getOptionValueSource(option.attributeName()) === "cli",
  );
  if (foreign !== undefined) throw new BadUsage(`${foreign.long} cannot be used with --to-etcd`);
  if (!flags.dataDir) throw new BadUsage("--to-etcd needs --data-dir, the directory of the stopped member");
  const places = { dataDirectory: flags.dataDir, walDirectory: flags.walDir || undefined };
  const converted = await withProgress(flags, (progress) => convertToEtcd(places, systemDisk(), progress));
  print(flags, converted);
  if ((converted.members ?? 1) > 1)
    say("convert the other members too. Only members that print the same cluster ID form a cluster");
}

async function connectionOf(flag: "--from" | "--to", flags: ConnectionFlags): Promise<ClientOptions> {
  try {
    return await readConnection(flags, process.env, say);
  } catch (error) {
    throw error instanceof BadUsage ? new BadUsage(error.message.replace("--endpoints", flag)) : error;
  }
}

function targetFlagsOf(flags: Flags): ConnectionFlags {
  const {
    toCacert: cacert = flags.cacert,
    toCert: cert = flags.cert,
    toKey: key = flags.key,
    toUser,
  } = flags;
  return {
    ...flags,
    endpoints: flags.to,
    cacert,
    cert,
    key,
    ...(toUser === undefined ? {} : { user: toUser, password: "" }),
  };
}

function displayOf(flags: Flags): Display {
  return {
    say,
    during(line, work, unit) {
      say(line);
      return withProgress(flags, work, unit);
    },
  };
}

async function betweenClusters(flags: Flags): Promise<void> {
  const from = await connectionOf("--from", { ...flags, endpoints: flags.from });
  // `user: ""` avoids a second password prompt. Without --to-user, the target reuses `from.login` below.
  const to = await connectionOf("--to", targetFlagsOf({ ...flags, user: "" }));
  const ended = new AbortController();
  let isTold = flags.cutOver === true;
  for (const signal of ["SIGINT", "SIGTERM"])
    process.once(signal, () => ended.abort(new Error("interrupted")));
  process.on("SIGUSR2", () => (isTold = true));
  const display = displayOf(flags);
  using source = new Store("--from", from, ended.signal);
  using store = new Store("--to", to, ended.signal, from.login);
  using target = await chooseTarget(source, store, flags.overwrite === true, display);
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => ended.abort());
  const freezesSource = flags.freezeSource === true;
  const move = new Move(source, store, target, {
    workDirectory: flags.workDir,
    freezesSource,
    display,
    isToldToCutOver: () => isTold,
    following() {
      if (isTold) return;
      cleanUp.defer(onEnter(() => (isTold = true)));
      const first = freezesSource ? "" : "stop the writers, then ";
      say(
        `following the source at revision ${target.revision}. To cut over, ${first}press Enter or run: kill -USR2 ${process.pid}`,
      );
    },
  });
  print(flags, await move.run());
  say("done: the hashes are equal. Point the clients at the target");
}

/** For this long after the cut-over prompt, terminal input is ignored. This discards earlier keystrokes. */
const typedAheadMs = 300;

/** Calls `listener` for a line on standard input. The returned function stops reading. */
function onEnter(listener: () => void): () => void {
  const { stdin } = process;
  const fromMs = stdin.isTTY ? performance.now() + typedAheadMs : 0;
  if (stdin.isTTY && process.platform === "linux" && !isInForeground()) return () => {};
  stdin
    .on("error", () => {})
    .on("data", (data: Buffer) => data.includes("\n") && performance.now() >= fromMs && listener());
  return () => void stdin.destroy();
}

/** Whether this process is in the foreground. A background job is suspended if it reads the terminal. */
function isInForeground(): boolean {
  const [, , group, , , foregroundGroup] = readFileSync("/proc/self/stat", "utf8")
    .split(") ")
    .at(-1)!
    .split(" ");
  return group === foregroundGroup || foregroundGroup === "-1";
}

async function release(flags: Flags): Promise<void> {
  using store = new Store(
    "--to",
    await connectionOf("--to", targetFlagsOf(flags)),
    new AbortController().signal,
  );
  const found = await store.callIfKnown("moveIn", {});
  if (!found?.source) throw new Error("--to: no move keeps it from taking writes");
  const keys = await store.count();
  await new KeelsonTarget(store, found.source, found, displayOf(flags)).finish();
  print(flags, { revision: Number(found.revision), keys });
  say(
    "the target takes writes now. It was not compared, and lacks what the source wrote after this revision",
  );
}
