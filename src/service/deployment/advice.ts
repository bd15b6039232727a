/**
 * The recommended way to do each job, in the terms of how the cluster was started. The verdict, `keelson doctor` and
 * the console all take their advice from here, so that they name the same mechanism.
 */
import { shellQuoted } from "../../base/text/shell-words";
import type { Setting } from "./settings";
import { keepData } from "../../base/text/keep-data";

/**
 * All but "static" run in managed mode. "systemd" and "helm" are the setups of `keelson init`, and "kubernetes" is a
 * StatefulSet that does not come from the chart.
 */
export const deployments = ["static", "managed", "systemd", "kubernetes", "helm", "demo"] as const;
export type Deployment = (typeof deployments)[number];

/** Derives the deployment type from the settings, so that no flag is needed for it. */
export function deploymentOf(settings: readonly Setting[]): Deployment {
  const valueOf = (flag: string): string => settings.find(({ name }) => name === flag)?.value ?? "";
  if (valueOf("peers") === "") return "static";
  if (/\/keelson-demo-\w{6}\/m\d$/.test(valueOf("data-dir"))) return "demo";
  if (/\.svc(?![\w-])/.test(valueOf("peers")))
    return valueOf("restore-from-file").endsWith("/config/restore-from") ? "helm" : "kubernetes";
  const hasVariables = settings.some(({ from }) => from?.includes("KEELSON_PEERS"));
  const hasInstalledFiles =
    valueOf("apply-file") === "/etc/keelson/apply.yaml" ||
    valueOf("cluster-secret-file") === "/etc/keelson/secrets/cluster-secret";
  return hasVariables && hasInstalledFiles ? "systemd" : "managed";
}

export const hasPods = (deployment: Deployment): boolean =>
  deployment === "helm" || deployment === "kubernetes";

const helmValues = {
  "auto-compaction-retention": "autoCompaction.retention",
  "prevent-empty-start": "backup.preventEmptyStart",
  "quota-backend-bytes": "quotaBackendBytes",
  "restore-from": "restoreFrom",
  "restore-identity-file": "restoreIdentitySecret",
} as const;

const variableOf = (flag: string): string => `KEELSON_${flag.toUpperCase().replaceAll("-", "_")}`;

/** What the operator changes to set a flag. */
export function settingName(deployment: Deployment, flag: keyof typeof helmValues): string {
  if (deployment === "systemd") return variableOf(flag);
  return deployment === "helm" ? `the Helm value ${helmValues[flag]}` : `--${flag}`;
}

/** Matches a quoted command, or else a flag that a waiting member may ask for, with the space before a placeholder. */
const recoveryFlag =
  /`[^`]*`|(?<![^\s(])--(restore-[a-z-]+|prevent-empty-start|force-new-cluster-on|peers|cluster-size)( (?=[A-Z\d]+\b))?/g;

/**
 * Replaces the flags in the message of a waiting member. This is done on text, unlike for errors (`base/explained-error.ts`),
 * because such a message may come from another member, or from a file of an earlier process.
 */
export function inTermsOf(deployment: Deployment, message: string): string {
  const withValues =
    deployment === "helm" ? message.replace("empty-start=off", "empty-start=false") : message;
  return withValues.replace(recoveryFlag, (whole, flag?: string, space?: string) => {
    if (flag === undefined) return whole;
    if (deployment === "systemd") return variableOf(flag) + (space === undefined ? "" : "=");
    return flag in helmValues
      ? settingName(deployment, flag as keyof typeof helmValues) + (space ?? "")
      : whole;
  });
}

/** How to set a flag on all members while the cluster is down. */
export function settingSteps(
  deployment: Deployment,
  flag: "restore-from" | "prevent-empty-start" | "force-new-cluster-on",
  value: string,
): string[] {
  if (deployment === "systemd") {
    return [
      `On every machine, set \`${variableOf(flag)}=${value}\` in \`/etc/keelson/keelson.env\`.`,
      // A member is not ready before the others have restarted too.
      "Run `sudo systemctl restart --no-block keelson` on each.",
    ];
  }
  if (deployment !== "helm")
    return [`Restart all members, including empty ones, with \`--${flag}=${shellQuoted(value)}\`.`];
  return [
    flag === "force-new-cluster-on"
      ? `Add \`--${flag}=${value}\` to the Helm value \`extraArgs\`.`
      : `Set the Helm value \`${helmValues[flag]}\` to \`${flag === "prevent-empty-start" ? false : value}\`.`,
    // A StatefulSet may not replace pods while they are not ready.
    "Run `helm upgrade`, and delete the pods so that they restart. Keep their volumes.",
  ];
}

/** For a deployment with pods. */
export function replicasAdvice(deployment: Deployment, size: number): string {
  return `Set ${deployment === "helm" ? "the Helm value replicas" : "the replica count"} to ${size}.`;
}

/** For a cluster with one or two voting members. */
export function growAdvice(deployment: Deployment, voters: number): string {
  const members = voters === 2 ? "a third member" : "two more members";
  if (deployment === "static") return `Start ${members} with --join.`;
  if (!hasPods(deployment)) return `Start ${members} with the command that keelson scale 3 prints.`;
  return `${deployment === "helm" ? "" : "Run keelson scale 3. "}${replicasAdvice(deployment, 3)}`;
}

export function oddSizeAdvice(deployment: Deployment): string {
  if (deployment === "static") return "Add or remove a member.";
  if (!hasPods(deployment)) return "Run keelson managed add NAME or keelson managed remove NAME.";
  return deployment === "helm"
    ? "Set the Helm value replicas to an odd number."
    : "Run keelson scale with an odd size.";
}

export function replaceAdvice(deployment: Deployment, who: string): string {
  if (deployment === "static")
    return `Remove ${who} and rejoin it with an empty data directory (and --wal-dir, if set). ${keepData}.`;
  if (hasPods(deployment)) return `Delete the PersistentVolumeClaim and the pod of ${who}. ${keepData}.`;
  return `Stop ${who}, empty its data directory, and start it again. ${keepData}.`;
}

/** For a cluster in which no member has usable data. */
export function totalLossAdvice(deployment: Deployment): string {
  const walDirectory = deployment === "systemd" ? variableOf("wal-dir") : "--wal-dir";
  // Without --peers, --restore-from restores only one member.
  const restoring =
    deployment === "static"
      ? "restore a backup on one member with --restore-from"
      : `restore a backup with ${settingName(deployment, "restore-from")}`;
  return hasPods(deployment)
    ? `delete all PersistentVolumeClaims and pods, and ${restoring}. ${keepData}`
    : `empty all data directories and any ${walDirectory}, and ${restoring}. ${keepData}`;
}

/** How to force a recovery on the member `name`. */
export function forceAdvice(deployment: Deployment, name: string): string {
  if (deployment === "static") return `restart ${name} with --force-new-cluster`;
  const setting = deployment === "systemd" ? variableOf("force-new-cluster-on") : "--force-new-cluster-on";
  const flag = `${setting}=${shellQuoted(name)}`;
  return `restart all members with ${deployment === "helm" ? `${flag} in the Helm value extraArgs` : flag}`;
}

/** For a cluster that has lost its quorum for good. `survivor` is the member that gives the advice. */
export function recoveryAdvice(deployment: Deployment, survivor: string): string {
  const best = "the most up-to-date surviving member";
  const restart =
    deployment === "static"
      ? forceAdvice(deployment, best)
      : `${forceAdvice(deployment, "NAME")}, where NAME is ${best} (this member is ${survivor})`;
  return `If those members or their data are permanently lost, ${restart}. If no member has its data, ${totalLossAdvice(deployment)}.`;
}

/** A standby cannot delete keys, and its history is what it is for. */
export function freeSpaceAdvice(deployment: Deployment, isStandby: boolean): string {
  const quota = settingName(deployment, "quota-backend-bytes");
  return isStandby
    ? `Raise ${quota}, or run keelson space compact now, which discards the standby's history.`
    : `Find unused keys with keelson space, delete them, and run keelson space compact now. Or raise ${quota}.`;
}

/** Not for a standby, which exists to retain history. */
export function compactionAdvice(deployment: Deployment): string {
  const name = settingName(deployment, "auto-compaction-retention");
  return deployment === "helm" ? `Set ${name} to 1h.` : `Start all members with ${name}=1h.`;
}

/** For members that other machines can reach without TLS. */
export function tlsAdvice(deployment: Deployment): string {
  if (deployment === "helm") return "Set the Helm value tls.enabled to true.";
  // --secure requires managed mode.
  return deployment === "static"
    ? "Create certificates with keelson certs, and use --certs-dir with https URLs. For a new cluster, use --peers and --secure instead."
    : "Start all members with --cluster-secret-file, --secure and only https URLs, or pass your own certificates in --certs-dir.";
}

export function backupAdvice(deployment: Deployment): string {
  return deployment === "helm"
    ? "Set the Helm value backup.to."
    : "Add a backup schedule with keelson backup schedule set --when hourly --to DESTINATION.";
}
