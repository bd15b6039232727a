/** The command `keelson snapshot` and its subcommands. */
import type { ClientOptions } from "../../client/grpc-client";
import { statSync } from "node:fs";
import { tmpdir } from "node:os";
import type { DataKeys } from "../../base/crypto/data-keys";
import { inPlace } from "../../config/bad-usage";
import { parseClientEndpoints } from "../../config/client-endpoints";
import { ClientTlsSettings } from "../../config/client-tls";
import { boolean, oneOf } from "../../config/flag-types";
import { checkSnapshot, type Progress } from "../../storage/snapshot-file";
import {
  clientTlsFlags,
  connectionFlags,
  endpointDefault,
  endpointsFlag,
  readLogin,
  tokenFileFlag,
  variableOf,
} from "../connection-flags";
import { type Command, command } from "../framework/command-line";
import { directory, flag, textAs, type ValuesOf } from "../framework/flag";
import { withProgress } from "../framework/progress";
import { printFacts, progressOf, reportFlags, writeOutFlag } from "../framework/report";
import { followTokenFile } from "../token-file";
import { keyFlags, masterKeysOf } from "../key-flags";
import { identityFlags, recipientFlags, recipientsOf, withDecrypted } from "./age-files";
import {
  fetchCommand,
  isDestination,
  listCommand,
  pointFlags,
  restoreBackup,
  seriesFlags,
  verifyBackups,
} from "./backups";
import { newMemberOf, raisingFlags, restoreFlags, skipHashCheckFlag, withRaise } from "./member-flags";
import { requireEmpty, restore, type Restored, warnIfUnencrypted, warnOfLostRevocations } from "./restore";
import { etcdQuotaWarning } from "./etcd-quota";
import { answerTimeoutMs, save } from "./save";
import { holdsMemberData, restoreMemberData } from "./member-data";
import { deleteCommand, downloadCommand, takeCommand, verifyStored } from "./stored";
import { verify } from "./verify";
import { clusterFlags, Remote } from "../inspect/remote";

const saveFlags = {
  ...reportFlags,
  endpoints: endpointsFlag,
  endpoint: flag(textAs("url"), "alias for --endpoints"),
  "token-file": tokenFileFlag,
  user: connectionFlags.user,
  password: connectionFlags.password,
  member: flag(textAs("member"), "name or ID of the member to take the snapshot on (default: the endpoint)", {
    offer: "member",
  }),
  keep: flag(boolean, "also store the snapshot in the member's data directory"),
  ...clientTlsFlags,
  ...recipientFlags,
};

type SaveFlags = ValuesOf<typeof saveFlags>;

const saveCommand = command({
  summary: "take a snapshot of a running member and download it",
  details: "The first endpoint that responds is used.",
  usage: "<file>",
  offers: ["file"],
  examples: ["% snapshot.db --endpoints db-1:2379"],
  flags: saveFlags,
  async run({ arguments: [file], flags, say }) {
    const { member, keep = false } = flags;
    const recipients = recipientsOf(flags);
    const credentials = await credentialsOf(flags);
    const settings = new ClientTlsSettings(flags, process.env);
    const endpoints = endpointsOf(flags, settings.prefersTls);
    const tls = settings.for(endpoints, say);
    const remote = new Remote({ endpoints, tls, ...credentials }, answerTimeoutMs, true);
    const { warning: ofPasswords, ...saved } = await withProgress(
      (report) => save(remote, { file, member, keep, recipients }, report),
      progressOf(flags),
    );
    printFacts(flags, { file, ...saved });
    if (ofPasswords !== undefined) say(`warning: ${ofPasswords}`);
    const warning = etcdQuotaWarning(statSync(file).size);
    if (warning !== undefined) say(warning);
  },
});

const statusCommand = command({
  summary: "check the integrity of a snapshot file and summarize its contents",
  usage: "<file>",
  offers: ["file"],
  examples: ["% snapshot.db -w table"],
  flags: {
    ...reportFlags,
    "write-out": { ...writeOutFlag, type: oneOf("text", "json", "simple", "table", "fields") },
    "skip-hash-check": skipHashCheckFlag,
    ...identityFlags,
    ...keyFlags,
  },
  async run({ arguments: [file], flags }) {
    const check = async (path: string, keys: DataKeys, progress: Progress): Promise<() => void> => {
      const facts = checkSnapshot(path, progress, { ...flags, keys });
      if (flags.writeOut === "text" || flags.writeOut === "json")
        return () =>
          printFacts(flags, { ...facts, keys: facts.keys < 0 ? "unknown (older format)" : facts.keys });
      const [{ showStatus, statusOf }, { printerFor }] = await Promise.all([
        import("../utl/files"),
        import("../utl/etcdutl"),
      ]);
      const [printer, status] = [printerFor(flags.writeOut), statusOf(path, facts, keys)];
      return () => showStatus(printer, status);
    };
    const print = await withProgress(
      (report) => withDecrypted(file, flags, report, check),
      progressOf(flags),
    );
    print();
  },
});

const verifyCommand = command({
  summary: "test-restore a snapshot file or the latest state in a backup destination, and print its hash",
  usage: "<file>",
  offers: ["file"],
  examples: ["% snapshot.db", "% /var/backups/keelson"],
  flags: {
    stored: flag(boolean, "verify the checksum of this stored snapshot, on the member that stores it"),
    ...clusterFlags,
    ...reportFlags,
    "work-dir": flag(directory, "directory for the test restore (default: TMPDIR)"),
    "skip-hash-check": skipHashCheckFlag,
    ...seriesFlags,
    ...identityFlags,
    ...keyFlags,
  },
  async run({ arguments: [file], flags }) {
    if (flags.stored === true) return verifyStored(file, flags);
    const { workDir = tmpdir() } = flags;
    if (isDestination(file, flags)) return verifyBackups(file, workDir, flags);
    printFacts(
      flags,
      await withProgress(
        (report) =>
          withDecrypted(file, flags, report, (path, keys, rest) =>
            verify(path, workDir, rest, { ...flags, keys }),
          ),
        progressOf(flags),
      ),
    );
  },
});

const restoreCommand = command({
  summary: "create the data directory for a member of a new cluster; run once per member",
  usage: "<file>",
  offers: ["file"],
  examples: ["% snapshot.db --data-dir restored", "% data/set-aside-1-kept --data-dir recovered"],
  flags: {
    ...reportFlags,
    "data-dir": flag(directory, "the new data directory; must be empty or not exist yet", {
      isRequired: true,
    }),
    ...restoreFlags,
    ...raisingFlags,
    ...pointFlags,
    ...seriesFlags,
    ...identityFlags,
    ...keyFlags,
  },
  async run(call) {
    const { flags } = call;
    const [file] = call.arguments;
    const member = { ...newMemberOf(flags.dataDir, withRaise(flags)), masterKeys: masterKeysOf(flags) };
    const print = (restored: Restored): void => {
      const { warning: _, ...facts } = restored;
      printFacts(flags, facts);
      warnOfLostRevocations(restored, call.say);
    };
    const { skipHashCheck, ignoreCorruptAlarm } = flags;
    if (holdsMemberData(file, flags))
      return print(
        await withProgress(
          (report) => restoreMemberData(file, { ...member, ignoreCorruptAlarm }, report, call.say),
          progressOf(flags),
        ),
      );
    if (isDestination(file, flags))
      return restoreBackup(file, member, flags.bumpRevision === undefined, call);
    // Checked first, because decrypting takes time.
    requireEmpty(member);
    const run = (path: string, keys: DataKeys, progress: Progress) => {
      if (keys.active !== undefined) warnIfUnencrypted(file, member, call.say);
      return restore({ ...member, skipHashCheck, ignoreCorruptAlarm, keys, file: path }, progress, file);
    };
    print(await withProgress((report) => withDecrypted(file, flags, report, run), progressOf(flags)));
  },
});

export const snapshotCommand: Command = {
  details:
    "A snapshot is one file with all data; for regular copies, use keelson backup. Snapshots from etcd 3.4 to 3.7 are " +
    "also supported. To restore a running cluster, use keelson restore. To restore a lost cluster from its " +
    "backups, start its members with --restore-from.",
  commands: {
    save: saveCommand,
    status: statusCommand,
    verify: verifyCommand,
    restore: restoreCommand,
    list: listCommand,
    fetch: fetchCommand,
    take: takeCommand,
    download: downloadCommand,
    delete: deleteCommand,
    help: { summary: "show help for a command", usage: "[command]", examples: ["% save"] },
  },
};

/** --token-file takes precedence over --user. */
async function credentialsOf(flags: SaveFlags): Promise<Pick<ClientOptions, "token" | "login">> {
  if (flags.tokenFile !== undefined) return { token: followTokenFile(flags.tokenFile, "--token-file") };
  const { user = process.env["ETCDCTL_USER"], password = process.env["ETCDCTL_PASSWORD"] } = flags;
  return { login: await readLogin(user, password) };
}

function endpointsOf({ endpoint, endpoints }: SaveFlags, secure: boolean): readonly string[] {
  const variable = endpoint === undefined ? variableOf("endpoints", process.env) : undefined;
  const shownAs = endpoints === undefined ? (variable?.shownAs ?? "--endpoint") : "--endpoints";
  return inPlace(shownAs, () =>
    parseClientEndpoints(endpoints ?? endpoint ?? variable?.text ?? endpointDefault, secure),
  );
}
