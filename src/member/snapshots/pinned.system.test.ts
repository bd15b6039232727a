import { expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { SmallDisk } from "../../../test/faults/disks";
import { scratchDir } from "../../../test/tools/server";
import { StateMachine } from "../../state/state-machine";
import { put } from "../../state/test-support";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import { beginSnapshot } from "../../storage/jobs/pinned-snapshot";
import { openStateDatabase } from "../../storage/sqlite";
import { systemClock } from "../../base/system";
import { PinnedSnapshots } from "./pinned";

test("a snapshot file is removed if the disk fills up or corruption is found", async () => {
  const path = join(scratchDir("pinned"), "state.db");
  using database = openStateDatabase(path);
  const state = StateMachine.open(database);
  const pinned = new PinnedSnapshots({
    state,
    clock: systemClock,
    databasePath: () => path,
    beginSnapshot,
    holding: () => false,
    space: () => ({
      isShort: false,
      hasSpareBytes: () => true,
      held: { bytes: 0, isAtLimit: false, isUrgent: false },
    }),
    report() {},
    observer: undefined,
    fatal: (error) => expect.unreachable(String(error)),
  });
  for (let at = 0; at < 50; at++) put(state, `k${at % 30}`, "v".repeat(100_000));
  const snapshot = await pinned.pin();
  const small = SmallDisk.mount(scratchDir("small"), 2);
  const failure = () => snapshot.writeFile(join(small.path, "a")).catch((error: unknown) => error);
  try {
    // One byte would fit, but not beside the disk's reserve.
    expect(() => refuseWithoutSpace(small.path, 1)).toThrow(DatabaseFullError);
    expect(await failure()).toBeInstanceOf(DatabaseFullError);
    database.run("UPDATE revisions SET sub = 1 WHERE sequence = 1");
    expect(String(await failure())).toContain("damaged");
    expect(readdirSync(small.path)).toEqual([]);
  } finally {
    pinned.stop();
    small.unmount();
  }
});
