/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import type { ClusterView } from "../../service/status/cluster-status";
import { GrowButton } from "./members";

test("replacing an unreachable member is recommended only while there is a leader", () => {
  const members = [{ id: "2", name: "n2", silentMs: 60_000 }];
  const shown = (leader?: string): string => {
    const verdict = { kind: leader === undefined ? "no-quorum" : "degraded" };
    return (<GrowButton view={{ members, leader, verdict } as unknown as ClusterView} />).text;
  };
  expect(shown("1")).toContain("Replace n2");
  expect(shown()).not.toContain("Replace");
  expect(shown()).toContain("cannot be changed without a quorum");
});
