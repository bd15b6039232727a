/** The status names a member whose stored state differs, and managed mode repairs it. */
import { expect, test } from "bun:test";
import { storedComparisonLevel } from "../../src/base/feature-level";
import { databasePathOf } from "../../src/member/snapshots/generations";
import { replicatedParts } from "../../src/state/database/stored-tables";
import { StateMachine } from "../../src/state/state-machine";
import { openStateDatabase } from "../../src/storage/sqlite";
import { compareStoredMethod } from "../../src/member/agreement/stored-evidence";
import { alterState, writesBeforeAltering } from "../tools/alter-state";
import { put } from "../tools/backups";
import { isFullLevel } from "../tools/level";
import { startManagedCluster } from "../tools/managed-cluster";
import { storedStates, untilStoredStateVerified } from "../tools/stored-state";
import { until } from "../tools/until";
import { RestHarness } from "./harness";

test.each(isFullLevel ? replicatedParts() : ["auth user"])(
  "the status names a member with altered %s",
  async (part) => {
    const stores = await RestHarness.startCluster(3);
    try {
      const { member: wrong } = stores.find(({ server }) => !server.member.view.isLeader)!.server;
      const { url } = stores.find(({ server }) => server.member !== wrong)!;
      await until("the level is raised", () =>
        stores.every(({ server }) => server.member.state.featureLevel >= storedComparisonLevel),
      );
      for (let at = 0; at < writesBeforeAltering(part); at++) await put(url, `k${at}`, "value");
      await wrong.linearizable();
      alterState(wrong.state, part);
      await until("it is fenced", async () => {
        if (wrong.fence.reason !== undefined) return true;
        await Promise.allSettled([wrong.calls.callLeader(compareStoredMethod, undefined)]);
        return false;
      });
      const failures = async () => (await storedStates(url)).filter(({ state }) => state === "failed");
      await until("the status has a failure", async () => (await failures()).length > 0);
      expect(await failures()).toMatchObject([
        { memberName: wrong.options.name, text: expect.stringContaining(`in: ${part}.`) },
      ]);
    } finally {
      await Promise.all(stores.map((store) => store.stop()));
    }
  },
);

// The check before serving finds altered keys, and the comparison of stored state finds the rest.
test.each(isFullLevel ? ["revisions", "time_marks"] : ["revisions"])(
  "a managed member that starts with altered %s is repaired, and the cluster stays writable",
  async (part) => {
    const cluster = await startManagedCluster({ size: 3 });
    try {
      const [right, wrong] = [cluster.members[0]!, cluster.members[1]!];
      const before = await cluster.voters();
      await untilStoredStateVerified(right.clientUrl, 3);
      await put(wrong.clientUrl, "key", "value");
      await wrong.stop();
      {
        using database = openStateDatabase(databasePathOf(wrong.dataDir, 1));
        alterState(StateMachine.open(database), part);
      }
      await cluster.launch(wrong);
      await until(
        "it has a new id",
        async () => (await cluster.voters(cluster.members))[wrong.name] !== before[wrong.name],
      );
      await put(wrong.clientUrl, "later", "value");
      expect(await (await fetch(`${wrong.clientUrl}/api/v1/kv/key`)).text()).toBe("value");
    } finally {
      await cluster.kill();
    }
  },
);
