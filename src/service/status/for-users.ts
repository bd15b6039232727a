/** Removes text of other programs and of the configuration from what members report, for users without the root role. */
import { restartFilesName } from "../../member/integrity/restart-files";
import { publicKeyIdOf } from "../../storage/encryption/master-key";
import type { Machine, MemberStatus } from "./member-status";

const withheld = "details require the root role";
const hiddenRisk = { risk: `A file is configured insecurely; ${withheld}.`, fix: "Ask an administrator." };

export function machineForUsers({ settings: _forRoot, ...machine }: Machine): Machine {
  const { certificates, sharedCa, encryptionRisks, issuers } = machine;
  return {
    ...machine,
    certificates: certificates.map((one) => ({ ...one, file: "a certificate" })),
    ...(sharedCa && { sharedCa: hiddenRisk }),
    ...(encryptionRisks && { encryptionRisks: encryptionRisks.map(() => hiddenRisk) }),
    ...(issuers && { issuers: issuers.map((one) => (one.problem ? { ...one, problem: withheld } : one)) }),
  };
}

export function statusForUsers(status: MemberStatus): MemberStatus {
  const { encryption, machine, conditions } = status;
  const { problem, masterKeyId, masterKeyFailing } = encryption;
  const step = masterKeyFailing === true ? "master key" : "encryption";
  return {
    ...status,
    ...(machine && { machine: machineForUsers(machine) }),
    encryption: {
      ...encryption,
      ...(problem && { problem: `${step}: ${withheld}` }),
      ...(masterKeyId && { masterKeyId: publicKeyIdOf(masterKeyId) }),
    },
    // Other conditions keep such text in `forRoot`.
    conditions: conditions.map((one) =>
      one.name === restartFilesName && one.state === "failed" && one.forRoot === undefined
        ? { ...one, text: `A file that a restart requires is missing or unusable; ${withheld}.` }
        : one,
    ),
  };
}
