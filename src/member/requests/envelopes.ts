/** Wraps each operation in a `Command` for the Raft log. The command records who proposed it and when. */
import { emptyBytes } from "../../base/bytes";
import type { Idempotency } from "../../base/domain/idempotency";
import type { MemberId } from "../../base/ids";
import type { Identity } from "../../state/auth/auth-table";
import type { Trace } from "../../base/trace";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { hostOf, ipv4Of } from "./client-address";

/** The author of a write. Services pass the request's `Call` object, which has these fields. */
export interface Author {
  readonly caller: Identity & { readonly kind?: string };
  readonly remote?: string | undefined;
  readonly confirm?: string | undefined;
  readonly trace?: Trace | undefined;
  readonly idempotency?: Idempotency | undefined;
  readonly canceled?: boolean;
  /** The write belongs to a restore or an undelete, so neither a quota nor --max-request-bytes refuses it. */
  readonly isRestore?: boolean;
  /** The member has built the write and bounded its size, so the limit on clients' requests does not apply. */
  readonly isBounded?: boolean;
}

/** Creates commands, each with a unique request id. There is one instance per incarnation of a member. */
export class Envelopes {
  #sequence = 0n;

  /** `level` returns the feature level of the cluster, which all members support. */
  constructor(
    private readonly memberId: MemberId,
    private readonly incarnation: bigint,
    private readonly level: () => number,
  ) {}

  /**
   * Wraps `operation` in a command. `wallMs` becomes its timestamp, which the state machine uses in place of a
   * clock.
   */
  wrap(operation: Command["operation"], wallMs: number, author?: Author): Command {
    const raisedTo = operation.case === "clusterVersion" ? operation.value.featureLevel : 0;
    const remote = author?.remote ?? "";
    const clientIpv4 = ipv4Of(remote);
    const mayDelete = operation.case === "deleteRange" || operation.case === "txn";
    const version = Math.max(this.level(), raisedTo);
    const caller = author?.caller;
    const command: Command = {
      $typeName: "keelson.Command",
      version,
      requestId: {
        $typeName: "keelson.RequestId",
        memberId: this.memberId,
        incarnation: this.incarnation,
        sequence: ++this.#sequence,
      },
      user: caller?.user ?? "",
      authRevision: caller?.authRevision ?? 0n,
      idempotencyKey: author?.idempotency?.key ?? emptyBytes,
      requestHash: author?.idempotency?.requestHash ?? emptyBytes,
      proposedAtMs: BigInt(Math.round(wallMs)),
      clientIpv4,
      clientAddress: clientIpv4 === 0 ? hostOf(remote) : "",
      byAdminToken: caller?.kind === "admin",
      byMember: caller === undefined || caller.kind === "member",
      confirm: mayDelete ? (author?.confirm ?? "") : "",
      operation,
    };
    if (author?.isRestore === true) command.isRestore = true;
    if (caller?.subject !== undefined) command.subject = caller.subject;
    return command;
  }
}
