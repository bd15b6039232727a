/** The command `keelson migrate`: its flags, signals and output. */
import { statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClientOptions } from "../../client/grpc-client";
import { isSecure } from "../../client/server-address";
import { copyingClients } from "../../base/domain/copying-clients";
import type { Revision } from "../../base/ids";
import { checkMigration } from "../../migration/checks";
import { chooseTarget } from "../../migration/choose-target";
import { releaseTarget, requireLostSource } from "../../migration/release";
import { sourceSpaceWarning } from "../../migration/report";
import { LiveMigration } from "../../migration/live-migration";
import { hasSameAuth, takeSnapshot } from "../../migration/source";
import { copiedPasswordsText } from "../../migration/standby/cut-over";
import { Store } from "../../migration/store";
import type { Display, SourceSnapshot } from "../../migration/target";
import { droppedRevocationsWarning } from "../../state/auth/restored-access";
import { secret } from "../../config/secret-settings";
import { systemDisk } from "../../storage/disk";
import { BadUsage } from "../../config/bad-usage";
import { boolean, oneOf } from "../../config/flag-types";
import type { Environment } from "../../config/parse";
import {
  type ConnectionFlags,
  connectionFlags,
  endpointDefault,
  readConnection,
  variableOf,
} from "../connection-flags";
import { type CallWith, command } from "../framework/command-line";
import { directory, file, flag, inGroup, textAs } from "../framework/flag";
import { confirm, confirmFlags } from "../framework/confirm";
import { printLines } from "../framework/output";
import { safe } from "../inspect/screen";
import { withProgress } from "../framework/progress";
import { printFacts, progressOf, reportFlags } from "../framework/report";
import { keyFlags, masterKeysOf } from "../key-flags";
import { memberFlags, newMemberOf } from "../snapshot/member-flags";
import { checkVariables } from "../variable-conflicts";
import { onEnter } from "./enter-key";
import { migrateDirectory } from "./from-directory";
import { reportLines } from "./report-lines";
import { saveTarget } from "./save-target";
import { etcdQuotaWarning } from "../snapshot/etcd-quota";
import { convertToEtcd } from "./to-etcd";

const runningFlags = inGroup("Between running clusters", {
  from: flag(textAs("endpoints"), `endpoints of the source cluster (default with --to: ${endpointDefault})`),
  to: flag(textAs("endpoints"), `endpoints of the target cluster (default with --from: ${endpointDefault})`),
  "cut-over": flag(
    boolean,
    "cut over as soon as the target has caught up, without waiting for Enter or SIGUSR2",
  ),
  "freeze-source": flag(
    boolean,
    "make the source read-only at the cut-over, with a CORRUPT alarm; if false, its later writes never reach the target. Required for etcd 3.4 and 3.5 with authentication",
    { fallback: "true" },
  ),
  overwrite: flag(boolean, "replace existing keys on the target; the copied keys get new revisions"),
  "reset-target": flag(
    boolean,
    "if the target is not empty, save it to a file in the current directory and reset it; revisions are preserved",
    { conflicts: ["overwrite", "release"] },
  ),
  ...confirmFlags,
  discard: flag(
    textAs("code"),
    "confirm the loss of the changes for which an earlier run printed this code",
    { repeats: true },
  ),
  release: flag(
    boolean,
    "make the standby or partially migrated cluster at --to writable; use this if the source is lost",
  ),
  "old-passwords": flag(
    oneOf("keep", "remove"),
    "with --release: keep or remove the standby's passwords that its source may have replaced",
  ),
  "work-dir": flag(directory, "temporary directory for a snapshot of the source (default TMPDIR)"),
  ...connectionFlags,
  "cluster-secret-file": flag(
    secret("file", file),
    "secret of the source or target that runs with --secure (KEELSON_SECRET_FILE)",
  ),
  "to-cacert": flag(file, "overrides --cacert for the target"),
  "to-cert": flag(file, "overrides --cert for the target"),
  "to-key": flag(secret("file", file), "overrides --key for the target"),
  "to-user": flag(secret("login", textAs("name[:password]")), "overrides --user for the target"),
});

const stoppedFlags = inGroup("From a stopped etcd member", {
  "from-data-dir": flag(directory, "etcd data directory; repeat for each member (a majority is required)", {
    repeats: true,
  }),
  "from-wal-dir": flag(
    directory,
    "etcd WAL directory, if it is outside the data directory; specify one for each --from-data-dir",
    {
      repeats: true,
    },
  ),
  "allow-minority": flag(boolean, "migrate from a minority of the members; the latest writes may be lost"),
  "data-dir": flag(
    directory,
    "data directory of the new member: either an empty directory or the etcd member's data directory",
  ),
  ...memberFlags,
  ...keyFlags,
});

const migrateFlags = {
  ...reportFlags,
  ...runningFlags,
  ...stoppedFlags,
  "to-etcd": flag(boolean, "convert --data-dir and --wal-dir to etcd's format, in place", {
    group: "From a stopped Keelson member",
  }),
};

type MigrateCall = CallWith<typeof migrateFlags>;
type Flags = MigrateCall["flags"];

export const migrateCommand = command({
  details: "Copies keys, leases, users and roles. With --target-version, runs etcdutl migrate instead.",
  examples: [
    "% --from etcd-1:2379 --to db-1:2379 --dry-run",
    "% --from etcd-1:2379 --to db-1:2379 --reset-target",
    "% --from db-1 --to etcd-1 --cut-over",
    "% --from-data-dir /var/lib/etcd --data-dir /var/lib/keelson",
    "% --to-etcd --data-dir /var/lib/etcd",
  ],
  flags: migrateFlags,
  async run(call) {
    const { flags, line } = call;
    const refuse = (names: readonly string[], problem: string): void => {
      const foreign = names.find((name) => line.given(name) !== undefined);
      if (foreign !== undefined) throw new BadUsage(`--${foreign} ${problem}`);
    };
    const [running, stopped] = [Object.keys(runningFlags), Object.keys(stoppedFlags)];
    if (flags.toEtcd === true) {
      const others = stopped.filter(
        (name) => name !== "data-dir" && name !== "wal-dir" && !(name in keyFlags),
      );
      refuse([...running, ...others], "cannot be used with --to-etcd");
      return toEtcd(call);
    }
    if (flags.fromDataDir !== undefined) {
      refuse(running, "cannot be used with --from-data-dir");
      return fromDirectory(flags);
    }
    refuse(stopped, "requires --from-data-dir; to migrate between running clusters, use --from and --to");
    if (flags.release !== true) refuse(["old-passwords"], "requires --release");
    if (flags.release === true)
      refuse(
        flags.freezeSource ? ["dry-run", "freeze-source"] : ["dry-run"],
        "cannot be used with --release",
      );
    else if (flags.from === undefined && flags.to === undefined)
      throw new BadUsage("specify --from, --to, --from-data-dir or --to-etcd; see --help");
    if (flags.to === undefined || (flags.from === undefined && flags.release !== true)) {
      // Two logins are no conflict here, because there are two clusters.
      const { KEELSON_ENDPOINTS, ETCDCTL_ENDPOINTS } = call.environment;
      await checkVariables("keelson migrate", line, { KEELSON_ENDPOINTS, ETCDCTL_ENDPOINTS });
    }
    return flags.release === true ? release(call) : betweenClusters(call);
  },
});

async function fromDirectory(flags: Flags): Promise<void> {
  const {
    fromDataDir: directories = [],
    fromWalDir: walDirectories = [],
    allowMinority: allowsMinority = false,
    dataDir,
  } = flags;
  if (!dataDir)
    throw new BadUsage("--from-data-dir requires --data-dir, the data directory of the new member");
  if (walDirectories.length > 0 && walDirectories.length !== directories.length) {
    throw new BadUsage("--from-wal-dir: specify one for each --from-data-dir, in the same order");
  }
  const member = newMemberOf(dataDir, flags);
  printFacts(
    flags,
    await withProgress(
      (progress) =>
        migrateDirectory(
          { directories, walDirectories, allowsMinority },
          { ...member, masterKeys: masterKeysOf(flags) },
          progress,
        ),
      progressOf(flags),
    ),
  );
}

async function toEtcd({ flags, say }: MigrateCall): Promise<void> {
  if (!flags.dataDir)
    throw new BadUsage("--to-etcd requires --data-dir, the data directory of the stopped member");
  const places = { dataDirectory: flags.dataDir, walDirectory: flags.walDir || undefined };
  const { generations, ...converted } = await withProgress(
    (progress) => convertToEtcd(places, systemDisk(), progress, masterKeysOf(flags)),
    progressOf(flags),
  );
  printFacts(flags, converted);
  if (generations?.size) say(droppedRevocationsWarning(generations));
  const warning = etcdQuotaWarning(statSync(join(flags.dataDir, "member", "snap", "db")).size);
  if (warning !== undefined) say(warning);
  if ((converted.members ?? 1) > 1)
    say("now convert the other members. They must all report the same cluster ID to form a cluster");
}

function connectionOf(
  side: "--from" | "--to",
  flags: ConnectionFlags,
  say: MigrateCall["say"],
): Promise<ClientOptions> {
  return readConnection({ ...flags, flagNames: { ...flags.flagNames, endpoints: side } }, process.env, say);
}

const noCertificates = { cacert: "", cert: "", key: "", certsDir: "" };

export function targetFlagsOf(flags: Partial<Flags>, environment: Environment): ConnectionFlags {
  const isOfSource = flags.from === undefined && flags.release !== true;
  const clusterSecretFile = isOfSource
    ? ""
    : (flags.clusterSecretFile ?? variableOf("cluster-secret-file", environment)?.text);
  // The source's certificate would take precedence over the secret.
  const shared = clusterSecretFile ? noCertificates : flags;
  const {
    toCacert: cacert = shared.cacert,
    toCert: cert = shared.cert,
    toKey: key = shared.key,
    toUser,
  } = flags;
  return {
    ...flags,
    endpoints: flags.to,
    clusterSecretFile,
    certsDir: shared.certsDir,
    cacert,
    cert,
    key,
    ...(toUser === undefined ? {} : { user: toUser, password: "" }),
    flagNames: {
      ...(flags.toCacert !== undefined && { cacert: "--to-cacert" }),
      ...(flags.toCert !== undefined && { cert: "--to-cert" }),
      ...(flags.toKey !== undefined && { key: "--to-key" }),
    },
  };
}

/** Whether a Keelson cluster accepts these options as root's. */
async function isAccepted(options: ClientOptions): Promise<boolean> {
  if (!options.endpoints.every(isSecure)) return false;
  using store = new Store("--from", options, new AbortController().signal);
  return await store.call("moveIn", {}).then(
    () => true,
    () => false,
  );
}

/** With --from, the secret is the target's, unless the source has a certificate from it. Then it may be that of both. */
async function connectionsOf({ flags, say }: MigrateCall): Promise<[from: ClientOptions, to: ClientOptions]> {
  const targetWith = (changes: Partial<Flags>) =>
    connectionOf("--to", targetFlagsOf({ ...flags, ...changes }, process.env), say);
  const source = { ...flags, endpoints: flags.from };
  if (flags.from !== undefined && targetFlagsOf(flags, process.env).clusterSecretFile) {
    const onlySecret = { ...noCertificates, user: "", insecureSkipTlsVerify: false };
    const from = await connectionOf("--from", { ...source, ...onlySecret }, say);
    if (await isAccepted(from)) {
      const isShared = await isAccepted(await targetWith({ user: "", toUser: "" }));
      return [from, await targetWith(isShared ? { user: "" } : { clusterSecretFile: "" })];
    }
  }
  return [
    await connectionOf(
      "--from",
      { ...source, ...(flags.from !== undefined && { clusterSecretFile: "" }) },
      say,
    ),
    // `user: ""` avoids a second password prompt. Without --to-user, the target reuses the source's login.
    await targetWith({ user: "" }),
  ];
}

function displayOf({ flags, say }: MigrateCall): Display {
  return {
    say,
    during(line, work, unit) {
      say(line);
      return withProgress(work, progressOf(flags, unit));
    },
  };
}

async function betweenClusters(call: MigrateCall): Promise<void> {
  const { flags, say } = call;
  const [from, to] = await connectionsOf(call);
  const ended = new AbortController();
  let isTold = flags.cutOver === true;
  process.on("SIGUSR2", () => (isTold = true));
  const display = displayOf(call);
  const userAgent = copyingClients.migration;
  using source = new Store("--from", { ...from, userAgent }, ended.signal);
  using store = new Store(
    "--to",
    { ...to, userAgent },
    ended.signal,
    to.tls?.secrets ? undefined : from.login,
  );
  let savedTarget: string | undefined;
  const save = async (revision: Revision) => void (savedTarget = await saveTarget(store, revision, display));
  const choice = await chooseTarget(source, store, {
    overwrites: flags.overwrite,
    save: flags.resetTarget === true ? save : undefined,
    display,
  });
  const spaceWarning = await sourceSpaceWarning(source);
  if (spaceWarning !== undefined) say(`warning: ${spaceWarning}`);
  const freezesSource = flags.freezeSource;
  const workDirectory = flags.workDir ?? tmpdir();
  const snapshotOf = (of: Store) =>
    withProgress((progress) => takeSnapshot(of, workDirectory, progress), progressOf(flags));
  // A standby keeps copying users until the cut-over.
  const checkedAuthRevision = choice.earlier && !choice.isStandby ? await store.authRevision() : undefined;
  // The copy takes over the snapshot that the checks have downloaded.
  const unused: SourceSnapshot[] = [];
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => unused.pop()?.[Symbol.dispose]());
  const { report, refusal } = await checkMigration(source, store, choice, {
    freezesSource,
    isFreezeChosen: call.line.given("freeze-source") !== undefined,
    discards: flags.discard,
    snapshotOf,
    sourceSnapshot: async () => (unused[0] = await snapshotOf(source)),
    async targetAuth() {
      using own = await snapshotOf(store);
      return own.auth();
    },
  });
  if (flags.dryRun !== true) for (const line of reportLines(report)) say(line);
  else printLines(flags.writeOut === "json" ? [JSON.stringify(report)] : reportLines(report));
  if (refusal !== undefined) throw new Error(safe(refusal));
  if (flags.dryRun === true) return;
  if (choice.resets) await confirm(flags, safe(`Save and reset ${to.endpoints.join()}?`));
  // Until here there is nothing to undo, and Ctrl+C must end the prompt.
  for (const signal of ["SIGINT", "SIGTERM"])
    process.once(signal, () => ended.abort(new Error("interrupted")));
  using opened = new DisposableStack();
  const target = opened.use(await choice.open());
  cleanUp.defer(() => ended.abort());
  const migration = new LiveMigration(source, store, target, {
    freezesSource,
    discards: flags.discard,
    checkedAuthRevision,
    hasSourceUsers: choice.earlier?.hasSourceUsers,
    async takeSnapshot(of, progress) {
      // A standby needs the snapshot only for its users, and only at the cut-over, which may be hours after the checks.
      const [kept] = of === source ? unused : [];
      const isUsable = kept !== undefined && (!choice.isStandby || (await hasSameAuth(source, kept.auth())));
      return isUsable ? unused.pop()! : takeSnapshot(of, workDirectory, progress);
    },
    display,
    isToldToCutOver: () => isTold,
    following() {
      if (isTold) return;
      cleanUp.defer(onEnter(() => (isTold = true)));
      const action = freezesSource ? "freeze the source and cut over," : "cut over, stop the writers, then";
      say(
        `following the source at revision ${target.revision}. To ${action} press Enter or run: kill -USR2 ${process.pid}`,
      );
    },
  });
  const { sourceFrozen, ...result } = await migration.run();
  // This stops renewing the leases of an etcd target.
  opened.dispose();
  // The last step before the promotion copies the passwords, unless they are certainly unchanged.
  const passwordsAtMs = choice.isStandby && result.users > 0 ? Date.now() : undefined;
  if (passwordsAtMs) say(`${copiedPasswordsText(passwordsAtMs)}, so they are current`);
  say("migration complete: the hashes match. Point the clients at the target");
  const passwordsCopiedAt = passwordsAtMs && new Date(passwordsAtMs).toISOString();
  printFacts(flags, {
    ...result,
    hash: await migration.finalHash(),
    sourceFrozen,
    savedTarget,
    passwordsCopiedAt,
  });
}

async function promotionOutcome(store: Store, hasStoredSnapshot: boolean): Promise<string> {
  const check = "and check with keelson status that it accepts writes";
  // A disk that had no space for the snapshot may have none for writes either.
  if (!hasStoredSnapshot)
    return `the cluster is promoted, but its disk is almost full. Free up space, ${check}`;
  // The promotion has succeeded, so a failure here must not fail the command.
  const status = await store.call("status", {}).catch(() => undefined);
  if (status === undefined)
    return "the cluster is promoted; check with keelson status that it accepts writes";
  return status.errors.some((text) => text.includes("NOSPACE"))
    ? `the cluster is promoted, but has a NOSPACE alarm. Raise --quota-backend-bytes, ${check}`
    : "the cluster now accepts writes";
}

async function release(call: MigrateCall): Promise<void> {
  const { flags, say } = call;
  using store = new Store(
    "--to",
    await connectionOf("--to", targetFlagsOf(flags, process.env), say),
    new AbortController().signal,
  );
  if (flags.freezeSource) await requireLostSource(store);
  const released = await releaseTarget(store, displayOf(call), flags.oldPasswords);
  printFacts(flags, { ...released });
  if (!("snapshot" in released))
    return say(
      "the target now accepts writes. It was not compared with the source, and later writes to the source, and later changes of its users and passwords, are missing",
    );
  const outcome = await promotionOutcome(store, released.snapshot !== undefined);
  say(
    `${outcome}. Point the clients at it; those whose certificates were revoked on the source need new ones here too`,
  );
}
