import { expect, test } from "bun:test";
import type { Change } from "../state/mvcc/changes";
import { pacedTurnBytes } from "./bounds";
import { Pacing } from "./pacing";
import { Group, Watcher, type WatchStream } from "./stream";

test("a slow client does not end the pacing for a client with the same range that reads", () => {
  const pacing = new Pacing({ from: 1 });
  const group = new Group("", { start: "a", end: undefined, noPut: false, noDelete: false, previous: false });
  function serve(next: number, waitsForClient: boolean): WatchStream {
    const stream = { waitsForClient } as WatchStream;
    pacing.served(new Watcher(0n, new Uint8Array(), stream, group, next, 0, 1, false, false), pacedTurnBytes);
    return stream;
  }
  const reading = serve(100, false);
  serve(10, true);
  pacing.published(group, { record: new Uint8Array(pacedTurnBytes) } as Change);
  expect(pacing.isDue).toBe(true);
  expect(pacing.takeTurn(false)).toBe(reading);
});
