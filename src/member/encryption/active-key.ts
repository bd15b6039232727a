/** Decides when a member begins to encrypt, changes its data key, and stops encrypting. */
import type { StateMachine } from "../../state/state-machine";
import type { KeyRing } from "../../storage/encryption/key-ring";
import type { MemberEvents, MemberOptions } from "../options";

/** The most encryptions per data key: a quarter of the 2^32 that are safe for AES-GCM with random nonces. */
const usesMaxDefault = 2 ** 30;

interface KeyChoice {
  readonly ring: KeyRing;
  readonly options: Pick<MemberOptions, "bounds" | "dataKeyRotationMs">;
  readonly nowMs: number;
  readonly state: Pick<StateMachine, "conversion">;
  /** Whether the last change of the active key is complete. By default, this is judged by the ring and the rows. */
  readonly isSettled?: boolean;
  readonly report: MemberEvents["log"];
}

/**
 * Creates, rotates or deactivates the active data key if that is due. After a failure, the previous key stays active.
 */
export async function chooseActiveKey(choice: KeyChoice): Promise<void> {
  const { ring, options, nowMs, state, report } = choice;
  const { isSettled = ring.keys.all().length === 1 && ring.isLogCurrent && state.conversion.isResealed } =
    choice;
  const { active } = ring.keys;
  if (!ring.hasMasterKey) {
    if (active === undefined) return;
    await ring.deactivate();
    return report("info", "disabling encryption at rest");
  }
  const { bounds, dataKeyRotationMs = Infinity } = options;
  // A key also counts as old if its creation time is far in the future, which means that the clock was wrong. Rotation
  // by age waits for the previous one, or a short period would keep the old keys from ever being removed.
  const isOld = Math.abs(nowMs - (ring.activeSinceMs ?? nowMs)) >= dataKeyRotationMs && isSettled;
  const isDue =
    active === undefined
      ? ring.canEncrypt
      : isOld || active.uses >= (bounds?.dataKeyUsesMax ?? usesMaxDefault);
  if (isDue) await rotateDataKey(ring, nowMs, report);
}

export async function rotateDataKey(
  ring: KeyRing,
  nowMs: number,
  report: MemberEvents["log"],
): Promise<void> {
  const { active } = ring.keys;
  await ring.rotate(nowMs);
  report("info", active === undefined ? "enabling encryption at rest" : "rotated the data key", {
    dataKey: ring.keys.active!.fingerprint,
    masterKey: ring.masterKeyId,
  });
}
