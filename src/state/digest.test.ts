import { expect, test } from "bun:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { digestLevel } from "../base/feature-level";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../storage/sqlite";
import { StateMachine } from "./state-machine";

type Operation = NonNullable<MessageInitShape<typeof CommandSchema>["operation"]>;

const key = Buffer.from("k");
const raise: Operation = { case: "clusterVersion", value: { version: "3.7.0", featureLevel: digestLevel } };
const put = (value: string): Operation => ({ case: "put", value: { key, value: Buffer.from(value) } });

function after(operations: Operation[], state = StateMachine.open(openStateDatabase(":memory:"))) {
  for (const operation of operations) {
    const command = create(CommandSchema, { version: digestLevel, operation });
    state.apply(state.appliedIndex + 1, 2, command, true, toBinary(CommandSchema, command));
    while (state.pending) state.resume();
  }
  return state;
}

test("the digest begins at the entry that raises the feature level", () => {
  expect(after([put("a")]).digest).toBeUndefined();
  expect(after([put("a"), raise]).digest).toBe(after([put("b"), raise]).digest!);
});

test("the digest of a feature level never changes, because archives and other releases have it", () => {
  const { digest } = after([
    raise,
    put("a"),
    { case: "leaseGrant", value: { ID: 1n, TTL: 60n } },
    { case: "leaseGrant", value: { ID: 1n, TTL: 60n } },
    { case: "txn", value: { success: [{ request: { case: "requestDeleteRange", value: { key } } }] } },
    { case: "record", value: { kind: "label", name: "", value: "{}" } },
    { case: "auth", value: { change: { case: "roleAdd", value: { name: "reader" } } } },
    { case: "compaction", value: { revision: 2n } },
  ]);
  expect(digest).toBe("7058fc645aaa7b51");
});

test("the digest continues after a restart, and keeps a difference that was overwritten", () => {
  const before = after([raise, put("a")]);
  before.flush();
  const restarted = after([put("c")], StateMachine.open(before.database));
  const compare = (value: string) =>
    restarted.digests.compare(after([raise, put(value), put("c")]).digests.mark!);
  expect([compare("a"), compare("b"), compare("longer")]).toEqual(["same", "different", "forked"]);
});

test("the digest does not depend on session keys", () => {
  const [one, other] = ["secret", ""].map(
    (value) => after([raise, { case: "record", value: { kind: "session-key", name: "n", value } }]).digest,
  );
  expect(one).toBe(other!);
});
