/** The command `keelson snapshot`: its subcommands and their options. */
import { tmpdir } from "node:os";
import { Command, CommanderError } from "commander";
import { parseClientEndpoints } from "../../config/client-endpoints";
import { type ClientTlsFlags, ClientTlsSettings } from "../../config/client-tls";
import { clientTlsFlags } from "../connection-flags";
import { endpointDefault, variableOf } from "../connection-flags";
import { BadValue } from "../../config/flag-types";
import { readTokenFile } from "../token-file";
import { addBackupCommands, type BackupFlags, isDestination, restoreBackup, verifyBackups } from "./backups";
import { checkSnapshot, type SnapshotFacts } from "./file";
import { addMemberFlags, type MemberFlags, newMemberOf } from "./member-flags";
import {
  type OutputFlags,
  print,
  runProgram,
  tell,
  withOutputFlags,
  withProgress,
} from "../framework/report";
import { restore } from "./restore";
import { save } from "./save";
import { verify } from "./verify";

const examples: Readonly<Record<string, string>> = {
  save: "backup.db --endpoints 10.0.0.1:2379",
  status: "backup.db -w table",
  verify: "backup.db",
  restore: "backup.db --data-dir restored",
};
const formatsOfEtcdutl = ["simple", "table", "fields"];

interface SaveFlags extends OutputFlags, ClientTlsFlags {
  readonly endpoint?: string;
  readonly endpoints?: string;
  readonly tokenFile?: string;
  readonly user?: string;
  readonly password?: string;
  readonly member?: string;
  readonly keep?: boolean;
}

interface FileFlags extends OutputFlags {
  readonly skipHashCheck?: boolean;
}

const skipHashCheck = ["--skip-hash-check", "accept a file whose SHA-256 is missing or wrong"] as const;

/** Runs the command. Returns the exit code. An error is one line on standard error. */
export async function runSnapshot(argv: readonly string[]): Promise<number> {
  const program = new Command("keelson snapshot")
    .description("Take, look at and restore snapshots. Those of etcd 3.4 to 3.7 are read too.")
    .exitOverride()
    .showHelpAfterError(false)
    .configureOutput({ outputError: () => {} });
  const saving = withOutputFlags(program.command("save <file>"))
    .description("take a snapshot of a running member and download it")
    .option(
      "--endpoints <list>",
      `members to ask, the first that answers counts (KEELSON_ENDPOINTS, ETCDCTL_ENDPOINTS; default: ${endpointDefault})`,
    )
    .option("--endpoint <url>", "the same")
    .option("--token-file <path>", "file with the admin token, as of the server's --admin-token-file")
    .option("--user <name:password>", "user with the role root, while authentication is on (ETCDCTL_USER)")
    .option("--password <password>", "its password, if --user has none (ETCDCTL_PASSWORD)")
    .option("--member <id>", "the member that takes it, by its hexadecimal id; any member can be asked")
    .option("--keep", "leave a copy in the member's data directory, which needs room for it")
    .action(runSave);
  for (const [flags, description] of clientTlsFlags) saving.option(flags, description);
  withOutputFlags(program.command("status <file>"), formatsOfEtcdutl)
    .description("check all of a snapshot and say what it holds")
    .option(...skipHashCheck)
    .action(runStatus);
  const verifying = withOutputFlags(program.command("verify <file>"))
    .description("test-restore a snapshot, or the newest point of a backup destination, and print its hashkv")
    .option("--work-dir <directory>", "has room for the trial", tmpdir())
    .option(...skipHashCheck)
    .action(runVerify);
  const restoring = withOutputFlags(program.command("restore <file>"))
    .description("make the data directory of a member of a new cluster; run it once for each member")
    .requiredOption("--data-dir <directory>", "where the member's data will lie; must not exist or be empty")
    .option(...skipHashCheck)
    .option("--initial-memory-map-size <bytes>", "of etcdutl; no effect")
    .action(runRestore);
  addMemberFlags(restoring);
  addBackupCommands(program, restoring, verifying);
  for (const command of [program, ...program.commands]) {
    const own = Object.entries(examples).filter(([name]) => command === program || name === command.name());
    if (own.length > 0)
      command.addHelpText(
        "after",
        ["\nExamples:", ...own.map((words) => `  keelson snapshot ${words.join(" ")}`)].join("\n"),
      );
  }
  return runProgram(program, argv);
}

function shown(facts: SnapshotFacts): Record<string, unknown> {
  return { ...facts, keys: facts.keys < 0 ? "unknown: an older format" : facts.keys };
}

async function runSave(file: string, flags: SaveFlags): Promise<void> {
  const { member, keep = false } = flags;
  const authorization = authorizationOf(flags);
  const settings = new ClientTlsSettings(flags, process.env);
  const endpoints = endpointsOf(flags, settings.prefersTls);
  const options = {
    endpoints,
    file,
    authorization,
    tls: settings.for(endpoints, (line) => tell("keelson snapshot", line)),
    member,
    keep,
  };
  const saved = await withProgress(flags, (report) => save(options, report));
  print(flags, { file, ...saved });
}

/** The Authorization header from the flags. --token-file takes precedence over --user. */
function authorizationOf(flags: SaveFlags): string | undefined {
  if (flags.tokenFile !== undefined) return `Bearer ${readTokenFile(flags.tokenFile, "--token-file")}`;
  const user = flags.user ?? process.env["ETCDCTL_USER"] ?? "";
  if (user === "") return undefined;
  const password = flags.password ?? process.env["ETCDCTL_PASSWORD"];
  const login = password === undefined ? user : `${user}:${password}`;
  if (!login.includes(":")) throw new CommanderError(2, "keelson.user", "--user: the password is missing");
  return `Basic ${Buffer.from(login).toString("base64")}`;
}

function endpointsOf({ endpoint, endpoints }: SaveFlags, secure: boolean): readonly string[] {
  const variable = endpoint === undefined ? variableOf("endpoints", process.env) : undefined;
  try {
    return parseClientEndpoints(endpoints ?? endpoint ?? variable?.text ?? endpointDefault, secure);
  } catch (error) {
    if (!(error instanceof BadValue)) throw error;
    const flag = endpoints === undefined ? (variable?.shownAs ?? "--endpoint") : "--endpoints";
    throw new CommanderError(2, "keelson.endpoint", `${flag}: ${error.message}`);
  }
}

async function runStatus(file: string, flags: FileFlags): Promise<void> {
  const facts = await withProgress(flags, (report) => checkSnapshot(file, report, flags));
  if (!formatsOfEtcdutl.includes(flags.writeOut)) return print(flags, shown(facts));
  const [{ showStatus }, { printerFor }] = await Promise.all([
    import("../utl/files"),
    import("../utl/etcdutl"),
  ]);
  showStatus(printerFor(flags.writeOut), file, facts);
}

async function runVerify(
  file: string,
  flags: FileFlags & BackupFlags & { readonly workDir: string },
): Promise<void> {
  if (isDestination(file, flags)) return verifyBackups(file, flags);
  print(flags, await withProgress(flags, (report) => verify(file, flags.workDir, report, flags)));
}

async function runRestore(file: string, flags: FileFlags & MemberFlags & BackupFlags): Promise<void> {
  if (isDestination(file, flags)) return restoreBackup(file, flags);
  const options = { ...newMemberOf(flags), file, skipHashCheck: flags.skipHashCheck };
  print(flags, await withProgress(flags, (report) => restore(options, report)));
}
