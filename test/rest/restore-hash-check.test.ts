import { expect, spyOn, test } from "bun:test";
import { RestoreClient } from "../tools/restores";
import { until } from "../tools/until";
import { RestHarness } from "./harness";

test("a hash check that an online restore overtakes raises no alarm and stops no member", async () => {
  const stores = await RestHarness.startCluster(3);
  try {
    const api = new RestoreClient(stores[0]!.url);
    const members = stores.map(({ server }) => server.member);
    await until("there is a leader", () => members.some(({ view }) => view.isLeader));
    await api.put({ key: "old" });
    await api.run("/snapshots");
    await api.put({ key: "new" });
    const preview = await api.open();
    const { consistency } = members.find(({ view }) => view.isLeader)!.health;
    const { revision } = members.find(({ view }) => view.isLeader)!.state;

    // Each member starts its hash before the restore, and continues it afterwards.
    let isHeld = true;
    const hashes = members.map(({ state }) => {
      const hashKV = state.keys.hashKV.bind(state.keys);
      return spyOn(state.keys, "hashKV").mockImplementationOnce((at) => {
        const run = hashKV(at);
        const next = run.next.bind(run);
        return Object.assign(run, { next: (rows: number) => (isHeld ? undefined : next(rows)) });
      });
    });
    const overtaken = consistency.compare();
    await until("all members hash", () => hashes.every(({ mock }) => mock.calls.length > 0));
    await api.run(`${preview}/restore`, { withUsers: false });
    await until("all have restored", () => members.every(({ state }) => state.compactedRevision > revision));
    isHeld = false;
    expect(await overtaken).toBe(false);

    // This check has chosen its revision before the restore, but starts to hash afterwards.
    expect(await consistency.compare(revision)).toBe(false);
    expect(await consistency.compare()).toBe(true);
    expect([consistency.mismatches, members.flatMap(({ state }) => state.cluster.alarms())]).toEqual([0, []]);
    expect(await api.values("key")).toEqual({ key: "old" });
  } finally {
    await Promise.all(stores.map((store) => store.stop()));
  }
});
