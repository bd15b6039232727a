import { expect, test } from "bun:test";
import { InvariantError } from "../../base/assert";
import type { Trouble, Waiting } from "../../member/managed/protocol";
import type { Member } from "../../member/member";
import { type Stage, Stages } from "./stage";

const memberId = 7n;
const trouble: Trouble = { cause: "damaged", reason: "bad checksum" };
const refusal: Waiting = { reason: "duplicate", message: "copied" };
const examples: { [Kind in Stage["kind"]]: Extract<Stage, { kind: Kind }> } = {
  searching: { kind: "searching" },
  checking: { kind: "checking", memberId },
  starting: { kind: "starting", memberId },
  running: { kind: "running", memberId, member: {} as Member, mayServe: Promise.resolve(true) },
  stopped: { kind: "stopped", memberId },
  "standing-by": { kind: "standing-by", memberId, trouble, sawLeaderAtMs: 0 },
  unusable: { kind: "unusable", memberId, trouble },
  refused: { kind: "refused", memberId, trouble: undefined, refusal },
};

type Path = Stage["kind"][];
const run: Path = ["checking", "starting", "running", "stopped"];

function after(path: Path): Stages {
  const stages = new Stages();
  for (const kind of path) stages.enter(examples[kind]);
  return stages;
}

test.each<[string, Path]>([
  ["a stop for rivals", [...run, ...run]],
  ["a repair after a failed start", ["checking", "starting", "unusable", ...run]],
  ["a repair of a running member", [...run, "standing-by", "standing-by", ...run]],
  ["a removal of a running member", [...run, "unusable", ...run]],
  ["a removal while the member was down", ["checking", "unusable", ...run]],
  ["a restart of a retired member", ["unusable", ...run]],
  ["damage that ended the previous process", ["checking", "standing-by", ...run]],
  ["more damage during a repair", [...run, "standing-by", "unusable", "unusable"]],
  ["a log that is replaced during a wait", ["checking", ...run]],
  ["a log without a readable id", ["starting", "unusable", ...run]],
  ["a name that is taken", ["checking", "starting", "refused"]],
  ["a refused recovery", ["checking", "refused"]],
  ["a copy without a log", ["refused"]],
  ["a copy that asks for a repair", ["unusable", "refused"]],
])("the stages allow %s", (_what, path) => {
  expect(after(path).current).toBe(examples[path.at(-1)!]);
});

test.each<[string, Path, Stage["kind"]]>([
  ["unusable data does not start", ["unusable"], "starting"],
  ["unusable data does not return to vote", ["unusable"], "standing-by"],
  ["data that could not start does not return to vote", ["checking", "starting"], "standing-by"],
  ["a member that returns to vote is checked first", [...run, "standing-by"], "starting"],
  ["a stopped member is checked before it starts again", run, "starting"],
  ["a member does not run without a start", ["checking"], "running"],
  ["a second member does not run", ["checking", "starting", "running"], "running"],
  ["a running member is not repaired", ["checking", "starting", "running"], "unusable"],
])("%s", (_what, path, next) => {
  const stages = after(path);
  expect(() => stages.enter(examples[next])).toThrow(`cannot go from ${path.at(-1)} to ${next}`);
  expect(stages.current).toBe(examples[path.at(-1)!]);
});

test("a refusal is final, and keeps the member and its trouble", () => {
  const stages = after(["unusable"]);
  stages.refuse(refusal);
  for (const next of Object.values(examples)) expect(() => stages.enter(next)).toThrow(InvariantError);
  expect(stages.current).toEqual({ kind: "refused", memberId, trouble, refusal });
});

test("a member that is checked again keeps its id, and loses its trouble", () => {
  const stages = after([...run, "standing-by"]);
  expect(stages.trouble).toBe(trouble);
  stages.checkAgain();
  expect([stages.current.kind, stages.memberId, stages.trouble]).toEqual(["checking", memberId, undefined]);
});

test("a member that has run without a readable id is searched for again", () => {
  const stages = after(["starting", "running"]);
  stages.enter({ kind: "stopped", memberId: undefined });
  stages.checkAgain();
  expect(stages.current).toEqual({ kind: "searching" });
});
