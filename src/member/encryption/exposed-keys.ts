/**
 * A member without a master key has to store the data keys that it receives unwrapped. It reports them to all other
 * members, so that none of them encrypts new data with such a key.
 */
import { Type } from "@sinclair/typebox";
import type { MemberId } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import type { PeerCalls } from "../requests/peer-calls";
import { json, noBody, peerMethod } from "../requests/peer-method";
import type { Uses } from "../parts";

interface ExposedKeysParts extends Uses<"keyRing"> {
  readonly state: Pick<StateMachine, "cluster">;
  readonly calls: Pick<PeerCalls, "answerLazily" | "call">;
}

export const exposedKeysMethod = peerMethod(
  "exposed-data-keys",
  json(Type.Array(Type.String())),
  noBody,
  5_000,
);

export class ExposedKeys {
  readonly #parts: ExposedKeysParts;
  /** Includes keys that have left the ring, because a member may have been unreachable until then. */
  readonly #fingerprints = new Set<string>();
  /** The members that know all of them. */
  readonly #told = new Set<MemberId>();

  constructor(parts: ExposedKeysParts, rotate: () => Promise<unknown>) {
    this.#parts = parts;
    parts.calls.answerLazily(exposedKeysMethod, async (fingerprints) => {
      const { active } = parts.keyRing.keys;
      const isExposed = active !== undefined && fingerprints().includes(active.fingerprint);
      if (isExposed && parts.keyRing.canEncrypt) await rotate();
    });
  }

  /** Call this regularly. Never rejects: unreachable members are told later. */
  async report(): Promise<void> {
    const { keyRing: ring, state, calls } = this.#parts;
    for (const { fingerprint } of ring.masterKeyId === undefined ? ring.keys.all() : []) {
      if (!this.#fingerprints.has(fingerprint)) this.#told.clear();
      this.#fingerprints.add(fingerprint);
    }
    if (this.#fingerprints.size === 0) return;
    const fingerprints = [...this.#fingerprints];
    const untold = state.cluster.members().filter(({ ID }) => !this.#told.has(ID));
    await Promise.allSettled(
      untold.map(({ ID }) => calls.call(ID, exposedKeysMethod, fingerprints).then(() => this.#told.add(ID))),
    );
  }
}
