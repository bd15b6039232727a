import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { encodeRecord } from "../../state/mvcc/record";
import type { SourceSnapshot } from "../target";
import { checkSnapshot, requireSameRevision } from "./continuity";
import type { StandbyHost, StandbyView } from "./host";
import { versionOfKeyValue, versionOfRecord } from "./key-version";
import { Diverged } from "./session";

const key = Buffer.from("k");
const put = create(KeyValueSchema, { key, modRevision: 9n, version: 1n });
const del = create(KeyValueSchema, { key, modRevision: 9n });

/** `before` and `after` are the standby's key at revisions 8 and 9. */
function check(changes: KeyValue[], before: KeyValue | undefined, after: KeyValue | undefined) {
  const [earlier, later] = [before, after].map((kv) => kv && versionOfKeyValue(kv));
  const host = { version: async (_key: string, revision: number) => (revision === 9 ? later : earlier) };
  return requireSameRevision(host as StandbyHost, changes);
}

test("a transaction that changes a key twice is no divergence", async () => {
  await check([del, put], put, put);
  await check([put, del], undefined, undefined);
});

test("a revision that the standby does not have is a divergence", async () => {
  await expect(check([del, put], put, undefined)).rejects.toBeInstanceOf(Diverged);
  await expect(check([put, del], undefined, put)).rejects.toBeInstanceOf(Diverged);
  await expect(check([del], undefined, undefined)).rejects.toBeInstanceOf(Diverged);
});

test("a partial copy diverges only by a restore after the snapshot that it comes from", async () => {
  const record = encodeRecord(key, 2, 2, 1, Buffer.from("v"), undefined);
  const host = { page: async () => ({ versions: [versionOfRecord(record)] }) } as unknown as StandbyHost;
  const view = { revision: 2, record: { gap: { fromRevision: 1, untilRevision: 100 } } } as StandbyView;
  const restoredAt = (main: number) =>
    ({
      compactedRevision: main,
      restoredRevision: () => 0,
      rows: () => [
        { main: 2, record },
        { main, record: Buffer.alloc(0) },
      ],
    }) as unknown as SourceSnapshot;
  await checkSnapshot(host, restoredAt(100), view);
  await expect(checkSnapshot(host, restoredAt(200), view)).rejects.toThrow("restored at revision 200");
});
