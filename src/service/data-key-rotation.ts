/** Rotates the data keys of members on request, and waits until the old keys are gone from their key rings. */
import { Type } from "@sinclair/typebox";
import { GrpcCode, messageOf, refuse, StoreError } from "../base/errors";
import type { MemberId } from "../base/ids";
import type { MemberWith } from "../member/member";
import { emptyObject, json, peerMethod, type PeerMethod } from "../member/requests/peer-method";
import type { JobContext } from "./jobs";
import type { OtherMember } from "./relay";

const Fingerprints = Type.Array(Type.String());
const KeysShape = Type.Object({
  fingerprints: Fingerprints,
  isActive: Type.Boolean(),
  progress: Type.Number(),
});
export const rotateMethod = peerMethod("rotate-data-key", emptyObject, json(Fingerprints));
export const keysMethod = peerMethod("data-keys", emptyObject, json(KeysShape));
const pollMs = 250;

export class DataKeyRotation {
  constructor(private readonly member: MemberWith<"cluster" | "requests" | "state" | "storage">) {
    const { calls } = member;
    const { encryption } = member.storage;
    calls.answer(rotateMethod, () => encryption.rotate());
    calls.answer(keysMethod, () => ({
      fingerprints: encryption.keys.all().map(({ fingerprint }) => fingerprint),
      isActive: encryption.keys.active !== undefined,
      progress: encryption.status().progress,
    }));
  }

  /** The members that encrypt their data, of all or of `only`. Rejects unless all of those can be asked. */
  async choose(only?: MemberId): Promise<OtherMember[]> {
    const { state } = this.member;
    const members = state.cluster
      .members()
      .filter(({ ID, name }) => name !== "" && ID === (only ?? ID))
      .map(({ ID, name }) => ({ id: ID, name }));
    if (members.length === 0) throw refuse("memberNotFound");
    const answers = await Promise.all(
      members.map((member) =>
        this.#ask(member, keysMethod).catch((error: unknown) => {
          const isRunning = this.member.newestLevelOf(member.id) !== undefined;
          const fix = `${isRunning ? "try again" : "start it"}, or rotate the other members one at a time`;
          throw new StoreError(GrpcCode.unavailable, `${messageOf(error)}; ${fix}`);
        }),
      ),
    );
    const encrypting = members.filter((_, at) => answers[at]!.isActive);
    if (encrypting.length > 0) return encrypting;
    throw refusal("there is no data key to rotate; enable encryption with --encryption-key-file");
  }

  /** Canceling only ends the wait. A member that restarts meanwhile continues on its own, so it is waited for. */
  async run(members: readonly OtherMember[], job: JobContext): Promise<void> {
    const oldKeys = await Promise.all(members.map((member) => this.#ask(member, rotateMethod)));
    const shares = members.map(() => 0);
    while (shares.some((share) => share < 1)) {
      await this.member.pause(pollMs);
      if (job.canceled || this.member.stopping) throw refuse("canceled");
      for (const [at, member] of members.entries()) {
        if (!this.member.state.cluster.members().some(({ ID }) => ID === member.id))
          throw refusal(`member ${member.name} was removed, and may still have its old data keys`);
        const keys = await this.#ask(member, keysMethod).catch(() => undefined);
        if (keys === undefined) continue;
        const hasOld = keys.fingerprints.some((fingerprint) => oldKeys[at]!.includes(fingerprint));
        shares[at] = hasOld ? Math.min(keys.progress, 0.99) : 1;
      }
      job.progress(Math.floor(100 * shares.reduce((sum, share) => sum + share)), 100 * members.length);
    }
  }

  async #ask<Response>(to: OtherMember, method: PeerMethod<void, Response>): Promise<Response> {
    const { calls, requestTimeoutMs } = this.member;
    if (to.id !== this.member.id && this.member.newestLevelOf(to.id) === undefined)
      throw new Error(`member ${to.name} is unreachable`);
    try {
      return await calls.call(to.id, method, undefined, requestTimeoutMs);
    } catch (error) {
      throw new Error(`the request to member ${to.name} failed: ${messageOf(error)}`, { cause: error });
    }
  }
}

function refusal(text: string): StoreError {
  return new StoreError(GrpcCode.failedPrecondition, text);
}
