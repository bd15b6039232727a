/** The peer call that asks a member for its progress in a restore. */
import { type Static, Type } from "@sinclair/typebox";
import { messageOf } from "../../base/errors";
import type { MemberId } from "../../base/ids";
import type { Member } from "../member";
import { decodeJson, encodeJson } from "../requests/peer-json";
import { storedRestore } from "../../state/restore/restores";

const method = "restore";
const timeoutMs = 3_000;
/**
 * A member that is asked for its restore progress may still be downloading the snapshot file. It waits this long for
 * the download to finish before it replies.
 */
const stageWaitMs = 250;

const QuestionShape = Type.Object({ id: Type.String({ pattern: "^[0-9a-f]{16}$" }), stage: Type.Boolean() });
const ProgressShape = Type.Object({
  stagedBytes: Type.Number(),
  isStaged: Type.Boolean(),
  /** Why the member could not fetch or store the snapshot file. */
  problem: Type.Optional(Type.String()),
  coordinates: Type.Boolean(),
  keepsAside: Type.Boolean(),
  firstLoggedIndex: Type.Number(),
});
export type Standing = Static<typeof ProgressShape>;

export class Standings {
  /** The id of the restore that this member is coordinating. */
  coordinated: string | undefined;
  readonly #member: Member;
  #failed: { readonly id: string; readonly problem: string } | undefined;

  constructor(member: Member) {
    this.#member = member;
    member.calls.answer(method, async (_from, body) =>
      encodeJson(await this.#own(decodeJson(QuestionShape, body))),
    );
  }

  /**
   * Asks member `to` for its progress in the restore `id`. If `stage` is true, that member also starts fetching the
   * snapshot file. Resolves with undefined if the member does not answer.
   */
  ask(to: MemberId, id: string, stage = false): Promise<Standing | undefined> {
    return this.#member
      .call(to, method, encodeJson({ id, stage }), timeoutMs)
      .then((answer) => decodeJson(ProgressShape, answer))
      .catch(() => undefined);
  }

  async #own({ id, stage }: Static<typeof QuestionShape>): Promise<Standing> {
    const member = this.#member;
    const { staged } = member.snapshots;
    const find = () => storedRestore(member.state.records, id)?.restore;
    if (stage && find() === undefined) await member.linearizable();
    const restore = find();
    if (stage && restore !== undefined && this.#failed?.id !== id) {
      const fetched = staged
        .fetch(restore)
        .then(() => staged.checkFreeSpace(restore))
        .catch((error: unknown) => (this.#failed = { id, problem: messageOf(error) }));
      await Promise.race([fetched, member.pause(stageWaitMs)]);
    }
    return {
      stagedBytes: restore === undefined ? 0 : staged.fetchedBytes(restore),
      isStaged: staged.isDurable(id),
      ...(this.#failed?.id === id ? { problem: this.#failed.problem } : {}),
      coordinates: this.coordinated === id,
      keepsAside: staged.has(id, "before"),
      firstLoggedIndex: member.snapshots.firstLoggedIndex,
    };
  }
}
