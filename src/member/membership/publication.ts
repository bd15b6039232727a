/** Publishes the name and client URLs of a member to the cluster. */
import { refuse } from "../../errors";
import type { LogIndex, MemberId } from "../../ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { StateMachine } from "../../state/state-machine";
import { etcdClusterVersion } from "../../version";
import { foundingTerm } from "./bootstrap";
import type { MemberOptions } from "../options";

/** What publishing its name and client URLs needs from a member. */
interface PublishingMember {
  readonly id: MemberId;
  readonly options: Pick<MemberOptions, "name" | "nameGiven" | "clientUrls">;
  readonly state: Pick<StateMachine, "clusterVersion" | "appliedTerm" | "members">;
  readonly stopping: boolean;
  write(operation: Command["operation"]): Promise<unknown>;
  linearizable(): Promise<void>;
  pause(durationMs: number): Promise<void>;
}

/** A member that applies the entries of its log after a start. */
interface ReplayingMember {
  readonly state: Pick<StateMachine, "appliedIndex">;
  readonly stopping: boolean;
  pause(durationMs: number): Promise<void>;
}

/** Time between two attempts to publish. */
const retryMs = 500;
/** Time between two checks whether the log has been applied. */
const replayPollMs = 20;

/**
 * Sets the cluster version if there is none, and publishes this member's name and client URLs. Retries until
 * that succeeds, and rejects only if the member stops.
 *
 * Waits for entries from a leader before it publishes. Peers take published URLs as proof that a member once
 * had such entries, and so detect a lost data directory (`member/connect.ts`).
 */
export async function publishOnStart(
  member: PublishingMember,
  failed: (error: unknown) => void,
): Promise<void> {
  for (;;) {
    try {
      if (member.state.clusterVersion === undefined) {
        await member.write({
          case: "clusterVersion",
          value: { $typeName: "keelson.ClusterVersion", version: etcdClusterVersion, featureLevel: 0 },
        });
      }
      if (member.state.appliedTerm <= foundingTerm) await member.linearizable();
      await publish(member, member.options.clientUrls);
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
 * Resolves when all entries up to `index` are applied, and rejects if the member stops. A member that starts
 * without a leader serves serializable reads. It must first apply its log up to the stored commit index (P6).
 */
export async function replayed(member: ReplayingMember, index: LogIndex): Promise<void> {
  while (member.state.appliedIndex < index) {
    if (member.stopping) throw refuse("stopped");
    await member.pause(replayPollMs);
  }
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

/** The member's name. If a restart does not set one, the member keeps the name that the cluster knows. */
export function ownName({ id, options, state }: Pick<PublishingMember, "id" | "options" | "state">): string {
  if (options.nameGiven ?? true) return options.name;
  return state.members().find(({ ID }) => ID === id)?.name || options.name;
}
