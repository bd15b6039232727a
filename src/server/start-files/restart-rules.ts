/** Decides whether a running member could start again and rejoin its cluster with the files that are on disk. */
import { type Condition, failed, warning } from "../../base/domain/condition";
import { restartFilesName } from "../../member/integrity/restart-files";
import { fileKinds, type Findings } from "./named-files";

const fix = "Restore or correct the file before you restart this member.";

/** What the running member depends on. */
export interface RunningFacts {
  /** The master key that the data directory requires. Undefined without encryption at rest. */
  readonly masterKeyId: string | undefined;
  readonly hasPeers: boolean;
  /** The cluster secrets with which the member started. It uses the first, and accepts all. */
  readonly secretIds: readonly string[];
  /** Whether the member has a peer certificate file, and a TLS connection to another member. */
  readonly usesPeerCertificate: boolean;
  /** Whether the peer CA file verified this member's certificate at startup. */
  readonly wasPeerCertificateTrusted: boolean;
  readonly nowMs: number;
}

/** Returns the first problem that applies, or undefined if there is none. */
export function judgeRestart(found: Findings, running: RunningFacts): Condition | undefined {
  return (
    unusableFile(found) ??
    missingMasterKey(found, running) ??
    incompatibleSecret(found, running) ??
    // This precedes the next rule, because a stale bind mount may show an expired certificate that a restart would replace.
    staleMount(found) ??
    rejectedPeerCertificate(found, running) ??
    unusableOldMasterKey(found)
  );
}

/** The member reads all of these files at startup. The old master key is checked separately, because it may be obsolete. */
function unusableFile({ problems }: Findings): Condition | undefined {
  for (const [kind, problem] of problems)
    if (kind !== "oldMasterKey")
      return restartFailure(`A restart could not use the ${fileKinds[kind].label}`, problem, fix);
  return undefined;
}

function missingMasterKey(
  { masterKeyIds, hasUnreadKey }: Findings,
  { masterKeyId }: RunningFacts,
): Condition | undefined {
  if (masterKeyId === undefined || [...masterKeyIds.values()].includes(masterKeyId)) return undefined;
  // A command, a KMS or a pipe may provide the key.
  if (hasUnreadKey) return undefined;
  return restartFailure(
    "No master key file contains the key that a restart requires",
    `key ${masterKeyId}`,
    "Restore the key, or pass it with --encryption-old-key-file at the next start.",
  );
}

/** Members dial each other with their first secret, so each side must accept the other side's first secret. */
function incompatibleSecret({ secretIds }: Findings, running: RunningFacts): Condition | undefined {
  if (!running.hasPeers || secretIds === undefined) return undefined;
  // The peers are assumed to have the same secrets as the running member.
  const isAcceptedByPeers = running.secretIds.includes(secretIds[0]!);
  const acceptsPeers = secretIds.includes(running.secretIds[0]!);
  if (isAcceptedByPeers && acceptsPeers) return undefined;
  return failed(
    restartFilesName,
    "The cluster secret file lacks the secret in use or starts with a new one, so this member may not rejoin after a restart.",
    "Restore the secret. To rotate it, first add the new one as a second line, and restart all members after each step.",
  );
}

/** A bind-mounted token or TLS file stays readable after it is deleted or moved on the host. */
function staleMount({ deleted }: Findings): Condition | undefined {
  if (deleted === undefined) return undefined;
  const text = `The host has deleted or replaced the ${fileKinds[deleted].label}, but this member sees the old version.`;
  return warning(restartFilesName, text, "Mount the parent directory instead, and restart the member.");
}

/** Established connections stay open after a certificate becomes invalid, so the member appears healthy until it restarts. */
function rejectedPeerCertificate(
  { peerCertificate }: Findings,
  running: RunningFacts,
): Condition | undefined {
  // A member without peer TLS connections loses none by restarting, and may need a restart with different flags to
  // reconnect.
  if (peerCertificate === undefined || !running.usesPeerCertificate) return undefined;
  const text = "The other members would reject the peer certificate after a restart";
  const expired = peerCertificate.expiries.find(({ atMs }) => atMs < running.nowMs);
  if (expired !== undefined) return restartFailure(text, `${expired.file} has expired`, fix);
  // If the CA file did not verify the certificate at startup either, the members may use separate CAs.
  if (peerCertificate.isTrusted || !running.wasPeerCertificateTrusted) return undefined;
  return restartFailure(text, "the file of --peer-trusted-ca-file lacks its CA, or is truncated", fix);
}

/**
 * After a key rotation, the operator removes both --encryption-old-key-file and its file. A running member cannot tell
 * whether the flag was removed, so this is only a warning.
 */
function unusableOldMasterKey({ problems }: Findings): Condition | undefined {
  const problem = problems.get("oldMasterKey");
  if (problem === undefined) return undefined;
  const remedy = "Remove --encryption-old-key-file before you restart this member.";
  return {
    ...restartFailure("The old master key file is unusable, but no longer required", problem, remedy),
    advisory: true,
  };
}

/** Only root sees the cause, because it may quote a file. */
export function restartFailure(text: string, cause: string, remedy: string): Condition {
  return { ...failed(restartFilesName, `${text}.`, remedy), forRoot: { text: `${text}: ${cause}.`, remedy } };
}
