/**
 * Keeps a member without a master key from joining an encrypted cluster, whose data it would store unencrypted. The
 * joining member checks this, because the key is a local setting. Existing members are not affected.
 */
import type { MasterKeySources } from "../base/crypto/master-key-source";
import { hexId } from "../base/ids";
import type { PeerAnswer } from "./peer-pages";

export const missingKeyProblem =
  "the voting members encrypt their data, but this member has no master key and would store it unencrypted; " +
  "set --encryption-key-file, --encryption-key-command or --encryption-kms-endpoint";

/** A member with only an old key is being decrypted on purpose, so it does not count as lacking a key. */
export const lacksMasterKey = (sources?: MasterKeySources): boolean =>
  (sources?.key ?? sources?.oldKey) === undefined;

/** Takes the voters that have responded, so that one that is down does not lift the requirement. */
export function requiresMasterKey(voters: readonly { readonly hasMasterKey?: boolean }[]): boolean {
  return voters.length > 0 && voters.every(({ hasMasterKey }) => hasMasterKey === true);
}

/** The answers that come from voting members. */
export function votersAmong(answers: readonly PeerAnswer[]): PeerAnswer[] {
  return answers.filter(
    ({ from, members }) => !members.some(({ id, isLearner }) => isLearner && hexId(id) === from),
  );
}
