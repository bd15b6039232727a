/** What a member reports about encryption at rest, to other members and through REST. */
import { type Static, Type } from "@sinclair/typebox";
import { type EncryptionStatus, pendingTexts } from "../../member/encryption/status";
import { oneOf } from "../../member/requests/peer-json";

export const encryptionStates = ["off", "waiting", "encrypting", "encrypted", "decrypting"] as const;

export const EncryptionShape = Type.Object({
  state: oneOf(...encryptionStates),
  progress: Type.Number(),
  pending: Type.Array(Type.Object({ kind: Type.String(), message: Type.String() })),
  masterKeyId: Type.Optional(Type.String()),
  masterKeyVerified: Type.Optional(Type.Boolean()),
  dataKeyCreatedAtMs: Type.Optional(Type.Number()),
  problem: Type.Optional(Type.String()),
  masterKeyFailing: Type.Optional(Type.Boolean()),
});
export type EncryptionReport = Readonly<Static<typeof EncryptionShape>>;

export function encryptionReportOf(status: EncryptionStatus): EncryptionReport {
  const { state, progress, pending, masterKeyId, masterKeyVerified, dataKey, problem } = status;
  return {
    state,
    progress,
    pending: pending.map((kind) => ({ kind, message: pendingTexts[kind] })),
    ...(masterKeyId !== undefined && { masterKeyId, masterKeyVerified }),
    ...(dataKey && { dataKeyCreatedAtMs: dataKey.createdAtMs }),
    ...(problem !== undefined && { problem, masterKeyFailing: status.masterKeyFailing === true }),
  };
}
