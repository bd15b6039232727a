import { expect, test } from "bun:test";
import { gunzipSync } from "node:zlib";
import { leaderRecordOf, withHolder } from "./leader-lease";
import { readObject } from "./object";

const sample = (name: string) => Bun.file(`${import.meta.dir}/testdata/${name}`).bytes();

test.each([
  ["protobuf", await sample("Lease.pb")],
  ["JSON", Buffer.from(JSON.stringify(JSON.parse(gunzipSync(await sample("Lease.json.gz")).toString())))],
])("only the holder and the renewal time of a Lease in %s change", async (_, value) => {
  const nowMs = Date.parse("2030-01-02T03:04:05.678Z");
  const changed = withHolder(value, "another", nowMs);
  expect(await leaderRecordOf(changed)).toEqual({ holder: "another", durationMs: 2_000, renewedAtMs: nowMs });
  const [before, after] = (await Promise.all([value, changed].map(readObject))) as unknown as {
    object: { spec: object };
  }[];
  const spec = {
    ...before!.object.spec,
    holderIdentity: "another",
    renewTime: "2030-01-02T03:04:05.678000Z",
  };
  expect(after!.object).toEqual({ ...before!.object, spec });
});
