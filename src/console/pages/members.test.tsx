/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { figureColumn, GrowButton, Upgrade } from "./members";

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

test("the feature level is shown only while an upgrade is unfinished", () => {
  const shown = (featureLevel: number, ...levels: (number | undefined)[]): string => {
    const members = levels.map((newestLevel, at) => ({ name: `n${at + 1}`, newestLevel }));
    return (<Upgrade view={{ members, featureLevel } as unknown as ClusterView} />).text;
  };
  expect(shown(7, 7, 7, undefined)).toBe("");
  expect(shown(6, 7, 6, 7)).toContain("feature level 6 of 7. Not upgraded yet: n2.");
  expect(shown(6, 7, 7, undefined)).toContain("feature level 6 of 7.<");
});

test("an unfinished upgrade names the members that hold the feature level", () => {
  const members = [8, undefined, 9].map((level, at) => ({
    name: `n${at + 1}`,
    newestLevel: 9,
    status: { hold: level && { level } },
  }));
  const { text } = <Upgrade view={{ members, featureLevel: 8 } as unknown as ClusterView} />;
  expect(text).toContain("feature level 8 of 9. Holding the level: n1.<");
});

test("a figure is shown only while the member's report is recent", () => {
  const { cell } = figureColumn("watchers", "Watchers", ({ watchers }) => watchers);
  const shown = (ageMs: number): string =>
    (<>{cell({ id: "2", ageMs, status: { watchers: 731 } } as MemberView)}</>).text;
  expect(shown(0)).toContain("731");
  expect(shown(60_000)).not.toContain("731");
});
