/** Publishes the name and client URLs of a member to the cluster. */
import { refuse } from "../../base/errors";
import type { LogIndex } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import { foundingTerm } from "./bootstrap";
import type { MemberOptions } from "../options";
import type { FromMember } from "../parts";

/** The parts of `Member` that are needed to publish its name and client URLs. */
interface PublishingMember extends FromMember<"id" | "stopping" | "pause" | "linearizable" | "write"> {
  readonly options: Pick<MemberOptions, "name" | "nameGiven">;
  readonly state: Pick<StateMachine, "cluster" | "appliedTerm">;
}

/** The parts of `Member` that {@link replayed} needs. */
interface ReplayingMember extends FromMember<"stopping" | "pause"> {
  readonly state: Pick<StateMachine, "appliedIndex">;
  readonly storage: { readonly restore: { readonly needsSpace: boolean } };
}

/** Time between two attempts to publish. */
const retryMs = 500;
/** How often {@link replayed} checks the applied index. */
const replayPollMs = 20;

/**
 * Publishes this member's name and client URLs. Retries until that succeeds, and rejects only if the member stops.
 *
 * The member publishes only after it has received entries from a leader. Its peers rely on this order: if the member
 * later connects without any such entries, it must have lost its data directory (`member/connect.ts`).
 */
export async function publishOnStart(
  member: PublishingMember,
  clientUrls: readonly string[],
  failed: (error: unknown) => void,
): Promise<void> {
  for (;;) {
    try {
      if (member.state.appliedTerm <= foundingTerm) await member.linearizable();
      await publish(member, clientUrls);
      return;
    } catch (error) {
      if (member.stopping) throw error;
      failed(error);
    }
    // An attempt may fail immediately, so without a pause this would be a busy loop.
    await member.pause(retryMs);
  }
}

/**
 * Resolves when all entries up to `index` are applied, and rejects if the member stops. A starting member must apply
 * its log up to the stored commit index before it serves even serializable reads (P6 in `test/check/promises.md`).
 * It also resolves at a restore that waits for disk space: this member has never served anything after that entry.
 */
export async function replayed(member: ReplayingMember, index: LogIndex): Promise<void> {
  while (member.state.appliedIndex < index && !member.storage.restore.needsSpace) {
    if (member.stopping) throw refuse("stopped");
    await member.pause(replayPollMs);
  }
}

/**
 * Whether the state shows that the member has published itself. It has then applied everything that was committed
 * before its first start, however often it was restarted while it caught up.
 */
export function isPublished({ id, state }: Pick<PublishingMember, "id" | "state">): boolean {
  return state.cluster.members().some(({ ID, clientURLs }) => ID === id && clientURLs.length > 0);
}

/** Whether the state is that of an initial member whose data directory was filled from a snapshot or from etcd. */
export function isSeeded(state: Pick<StateMachine, "appliedTerm" | "revision" | "auth">): boolean {
  return state.appliedTerm <= foundingTerm && (state.revision > 1 || !state.auth.isEmpty);
}

/** Publishes the member's name and client URLs. */
export async function publish(member: PublishingMember, clientUrls: readonly string[]): Promise<void> {
  await member.write({
    case: "publishMember",
    value: {
      $typeName: "keelson.PublishMember",
      memberId: member.id,
      name: ownName(member),
      clientUrls: [...clientUrls],
    },
  });
}

/** Returns the member's name. A member that is restarted without --name keeps its stored name. */
export function ownName({ id, options, state }: Pick<PublishingMember, "id" | "options" | "state">): string {
  if (options.nameGiven ?? true) return options.name;
  return state.cluster.members().find(({ ID }) => ID === id)?.name || options.name;
}
