/** The `lease` subcommands. Their JSON output follows the structs of etcd's Go client, not the protobuf messages. */
import { keepLease, renewLease } from "../../client/lease-keeper";
import { parseSeconds } from "../../base/text/duration";
import { refusals, StoreError } from "../../base/errors";
import type { LeaseGrantResponse, LeaseKeepAliveResponse } from "../../proto/gen/etcd/rpc_pb";
import { textOf } from "../framework/byte-text";
import { printLines } from "../framework/output";
import { Failure } from "../framework/failure";
import { badArguments, exit, failsWith } from "./failure";
import { jsonFields, listOrNull } from "./go-json";
import { leaseText, parseInteger, quote } from "../framework/go-text";
import { fieldLines } from "./printer";
import type { Session } from "./session";

function leaseOf(session: Session, problem: string): bigint {
  const [text] = session.exactly(1, problem);
  return parseInteger(text, 16, "Int", (why) =>
    badArguments(`bad lease ID arg (${why}), expecting ID in Hex`),
  );
}

function showLease(session: Session, message: LeaseGrantResponse | LeaseKeepAliveResponse): void {
  const { ID, TTL } = message;
  const isGrant = "error" in message;
  session.show({
    message,
    json: { ...jsonFields(message.header), ID, TTL, Error: isGrant ? message.error : undefined },
    simple: () => [
      `lease ${leaseText(ID)} ${isGrant ? `granted with TTL(${TTL}s)` : `keepalived with TTL(${TTL})`}`,
    ],
    fields: () => [...session.headerFields(message), ...fieldLines({ ID: session.leaseField(ID), TTL })],
  });
}

export async function grant(session: Session): Promise<void> {
  const [text] = session.exactly(1, "lease grant command needs TTL argument");
  const seconds = /\D$/.test(text) ? parseSeconds(text) : undefined;
  const TTL = parseInteger(String(seconds ?? text), 10, "Int", (why) => badArguments(`bad TTL (${why})`));
  showLease(
    session,
    await session.call("leaseGrant", { TTL }).catch(failsWith(exit.error, "failed to grant lease")),
  );
}

export async function revoke(session: Session): Promise<void> {
  const ID = leaseOf(session, "lease revoke command needs 1 argument");
  const message = await session
    .call("leaseRevoke", { ID })
    .catch(failsWith(exit.error, "failed to revoke lease"));
  session.confirm(message, `lease ${leaseText(ID)} revoked`);
}

export async function timeToLive(session: Session): Promise<void> {
  const request = {
    ID: leaseOf(session, "lease timetolive command needs lease ID as argument"),
    keys: session.line.isOn("keys"),
  };
  const message = await session
    .call("leaseTimeToLive", request, session.noDeadline)
    .catch(failsWith(exit.connection));
  const { ID, TTL, grantedTTL, keys } = message;
  const attached = request.keys ? `, attached keys([${keys.map(textOf).join(" ")}])` : "";
  const state =
    grantedTTL === 0n && TTL === -1n
      ? "already expired"
      : `granted with TTL(${grantedTTL}s), remaining(${TTL}s)${attached}`;
  session.show({
    message,
    json: {
      ...jsonFields(message.header),
      id: ID,
      ttl: TTL,
      "granted-ttl": grantedTTL,
      keys: listOrNull(keys),
    },
    simple: () => [`lease ${leaseText(ID)} ${state}`],
    fields: () => [
      ...session.headerFields(message),
      ...fieldLines({ ID: session.leaseField(ID), TTL, GrantedTTL: grantedTTL }),
      ...keys.flatMap((key) => fieldLines({ Key: quote(key) })),
    ],
  });
}

export async function list(session: Session): Promise<void> {
  const message = await session.call("leaseLeases", {}, session.noDeadline).catch(failsWith(exit.connection));
  const ids = message.leases.map(({ ID }) => ID);
  session.show({
    message,
    json: { ...jsonFields(message.header), leases: ids.map((id) => ({ id })) },
    simple: () => [`found ${ids.length} leases`, ...ids.map(leaseText)],
    fields: () => [
      ...session.headerFields(message),
      ...ids.flatMap((id) => fieldLines({ ID: session.leaseField(id) })),
    ],
  });
}

export async function keepAlive(session: Session): Promise<void> {
  const id = leaseOf(session, "lease keep-alive command needs lease ID as argument");
  const client = await session.client();
  if (session.line.isOn("once")) {
    const response = await renewLease(client, id, session.noDeadline).catch(failsWith(exit.connection));
    if (response.TTL <= 0n) throw new Failure(exit.connection, refusals.leaseNotFound.text);
    return showLease(session, response);
  }
  try {
    for await (const { response } of keepLease(client, id, session.line.durationMs("command-timeout")))
      showLease(session, response);
  } catch (error) {
    // etcdctl prints "lease expired" in this case. We report a connection error, because the lease may still be alive.
    if (error instanceof StoreError) failsWith(exit.connection)(error);
    throw error;
  }
  if (session.format() === "simple") printLines([`lease ${leaseText(id)} expired or revoked.`]);
}
