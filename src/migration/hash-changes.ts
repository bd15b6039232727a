/** Hashes a range of revisions. A new watch reads them from the stored history, independently of what was copied. */
import { toBinaryString } from "../base/bytes";
import type { Revision } from "../base/ids";
import type { Clock } from "../base/ports";
import type { ClientStream } from "../client/grpc-client";
import type { Member } from "./ports";
import { callTimeoutMs, watchRequest } from "./cluster-reader";
import type { Store } from "./store";

/**
 * Returns a SHA-256 of the changes in (`after`, `last`], or undefined if they cannot be read. With `isExact`, it covers
 * every change in order, with its revisions. Otherwise it covers the resulting value and lease of each changed key.
 */
export async function hashOfChanges(
  store: Store,
  member: Member,
  after: Revision,
  last: Revision,
  isExact: boolean,
): Promise<string | undefined> {
  const hash = new Bun.CryptoHasher("sha256");
  const results = new Map<string, { readonly isNew: boolean; readonly state: string }>();
  try {
    for await (const kv of changesOf(store, member, after, last)) {
      const { key, value, lease, createRevision, modRevision, version } = kv;
      const state = version === 0n ? "deleted" : `${lease} ${Bun.SHA256.hash(value, "base64")}`;
      const name = toBinaryString(key);
      const isNew = results.get(name)?.isNew ?? version === 1n;
      if (isExact) hash.update(JSON.stringify([name, state, `${createRevision} ${modRevision} ${version}`]));
      else if (isNew && version === 0n) results.delete(name);
      else results.set(name, { isNew, state });
    }
  } catch {
    store.signal.throwIfAborted();
    return undefined;
  }
  for (const name of [...results.keys()].sort())
    hash.update(JSON.stringify([name, results.get(name)!.state]));
  return hash.digest("hex");
}

async function* changesOf(store: Store, member: Member, after: Revision, last: Revision) {
  if (after === last) return;
  const options = { signal: store.signal, timeoutMs: callTimeoutMs, waitsWhileReceiving: true };
  const stream = await member.stream("watch", watchRequest(after + 1), options);
  using _ = cancelWhenStalled(store.clock, stream);
  for await (const { events, canceled } of stream) {
    if (canceled) break;
    for (const { kv } of events) if (kv!.modRevision <= last) yield kv!;
    // A response never ends within a revision.
    if ((events.at(-1)?.kv!.modRevision ?? 0n) >= last) return;
  }
  throw new Error("the watch ended early");
}

function cancelWhenStalled(clock: Clock, stream: ClientStream<"watch">): Disposable {
  let receivedBytes = stream.receivedBytes;
  const check = (): void => {
    if (stream.receivedBytes === receivedBytes) return stream.cancel();
    receivedBytes = stream.receivedBytes;
    cancelTimer = clock.after(callTimeoutMs, check);
  };
  let cancelTimer = clock.after(callTimeoutMs, check);
  return { [Symbol.dispose]: () => cancelTimer() };
}
