/**
 * The commands `lock` and `elect`. Each contender writes the key NAME/LEASE, and the oldest key wins. This is etcd's
 * protocol, so these commands can share a lock with etcdctl and with clients of the lock service.
 */
import { once } from "node:events";
import type { GrpcClient } from "../../client/grpc-client";
import { cancelReasonOf, eventType, Watcher, type WatchWish } from "../../client/watcher";
import type { RangeResponse } from "../../proto/gen/etcd/rpc_pb";
import { bytesOf } from "../framework/byte-text";
import { catchInterrupts, runChild } from "./child";
import { badArguments, errorText } from "./failure";
import { prefixRange, rangeView } from "./keys";
import { Holding } from "./lock-holding";
import { stopProcessTree } from "./process-tree";
import type { Session } from "./session";

const ttlDefaultSeconds = 60n;
/** Range options that select the key with the lowest create revision. `youngest` selects the highest. */
const oldest = { sortTarget: 2, sortOrder: 1, limit: 1n } as const;
const youngest = { ...oldest, sortOrder: 2 } as const;

interface Contender {
  readonly name: string;
  readonly value: string;
  readonly ttlSeconds: bigint;
  readonly command: readonly string[];
  /** The error when the lease is lost. */
  readonly whenLost: string;
}

/** Yields the events after `revision`. Ends if they were compacted; the caller must then read the keys again. */
async function* eventsAfter(client: GrpcClient, range: WatchWish, revision: bigint, signal: AbortSignal) {
  for await (const response of new Watcher(client, { ...range, startRevision: revision + 1n }, { signal })) {
    if (response.canceled && response.compactRevision === 0n) throw new Error(cancelReasonOf(response));
    for (const event of response.events) yield { ...event, header: response.header! };
  }
}

async function waitForElders(
  client: GrpcClient,
  name: string,
  ownRevision: bigint,
  signal: AbortSignal,
): Promise<void> {
  const elders = { ...prefixRange(`${name}/`), ...youngest, maxCreateRevision: ownRevision - 1n };
  for (;;) {
    const { kvs, header } = await client.call("range", elders, { signal });
    if (kvs.length === 0) return;
    for await (const { type } of eventsAfter(client, { key: kvs[0]!.key }, header!.revision, signal))
      if (type === eventType.delete) break;
  }
}

/** Runs the holder's command, and stops it if the lock is lost. */
async function runWhileHeld(
  holding: Holding,
  command: readonly string[],
  variables: { readonly ETCD_LOCK_KEY: string; readonly ETCD_LOCK_REV: string },
): Promise<void> {
  const { lost } = holding;
  let pid = 0;
  // Like SIGINT and SIGTERM, these must not end this process before the command, which would then run without the lock.
  // So the handlers are installed before the command starts.
  for (const name of ["SIGHUP", "SIGQUIT"]) process.on(name, () => {});
  const exited = runChild(command, variables, (started) => (pid = started));
  await Promise.race([exited, once(lost, "abort")]);
  if (!lost.aborted) return;
  const left = await stopProcessTree(pid, `ETCD_LOCK_KEY=${variables.ETCD_LOCK_KEY}`, holding.graceMs);
  const outcome =
    left.length === 0
      ? "the command was stopped"
      : `the command is still running without the lock: no permission to stop process ${left.join(", ")}`;
  throw new Error(`${errorText(lost.reason)}; ${outcome}`);
}

async function contend(
  session: Session,
  { name, value, ttlSeconds, command, whenLost }: Contender,
): Promise<void> {
  const client = await session.lastingClient();
  const askedAtMs = performance.now();
  const { ID: lease, TTL } = await client.call("leaseGrant", {
    TTL: ttlSeconds > 0n ? ttlSeconds : ttlDefaultSeconds,
  });
  const holding = new Holding(client, whenLost);
  void holding.keepAlive(lease, TTL, askedAtMs);
  const { lost } = holding;
  const signal = AbortSignal.any([lost, catchInterrupts()]);
  const ended = new Promise((resolve) => signal.addEventListener("abort", resolve));
  const keyText = `${name}/${lease.toString(16)}`;
  const key = bytesOf(keyText);
  const leave = async () => lost.aborted || (await session.call("deleteRange", { key }));
  try {
    const { header } = await client.call("put", { key, value: bytesOf(value), lease }, { signal });
    await waitForElders(client, name, header!.revision, signal);
    const own = await client.call("range", { key }, { signal });
    if (own.kvs.length === 0) throw new Error(whenLost);
    void holding.watchKey(key, own.kvs[0]!.createRevision);
    if (command.length > 0) {
      lost.throwIfAborted();
      await runWhileHeld(holding, command, {
        ETCD_LOCK_KEY: keyText,
        ETCD_LOCK_REV: String(own.header!.revision),
      });
    } else {
      session.show(rangeView(session, own));
      await ended;
      lost.throwIfAborted();
    }
  } catch (error) {
    // If the cleanup fails too, the key is deleted when its lease expires.
    await leave().catch(() => {});
    throw error;
  }
  await leave();
}

export async function lock(session: Session): Promise<void> {
  const [name, ...command] = session.line.arguments;
  if (name === undefined)
    throw badArguments("lock takes a lock name argument and an optional command to execute");
  await contend(session, {
    name,
    value: "",
    ttlSeconds: session.line.number("ttl"),
    command,
    whenLost: "session expired",
  });
}

/** Yields whenever the election's leader or its proclaimed value changes. */
async function* leaders(
  client: GrpcClient,
  name: string,
  signal: AbortSignal,
): AsyncGenerator<RangeResponse> {
  const range = prefixRange(`${name}/`);
  for (;;) {
    const found = {
      ...(await client.call("range", { ...range, ...oldest }, { signal })),
      more: false,
      count: 0n,
    };
    let leader = found.kvs[0]?.key;
    if (leader !== undefined) yield found;
    for await (const { type, kv, header } of eventsAfter(client, range, found.header!.revision, signal)) {
      leader ??= kv!.key;
      if (Buffer.compare(leader, kv!.key) !== 0) continue;
      if (type === eventType.delete) break;
      yield { ...found, header, kvs: [kv!] };
    }
  }
}

export async function elect(session: Session): Promise<void> {
  const { line } = session;
  const [name, value, ...command] = line.arguments;
  if (name === undefined || (command.length > 0 && line.dashesAt !== 2))
    throw badArguments("elect takes one election name argument and an optional proposal argument");
  if (value !== undefined) {
    if (line.isOn("listen")) throw badArguments("proposal given but -l is set");
    return contend(session, {
      name,
      value,
      ttlSeconds: ttlDefaultSeconds,
      command,
      whenLost: "elect: session expired",
    });
  }
  if (!line.isOn("listen")) throw badArguments("no proposal argument but -l not set");
  const client = await session.lastingClient();
  const signal = catchInterrupts();
  try {
    for await (const leader of leaders(client, name, signal)) session.show(rangeView(session, leader));
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
