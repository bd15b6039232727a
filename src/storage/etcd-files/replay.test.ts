import { expect, test } from "bun:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { LoggedRequestSchema } from "../../proto/gen/etcd/files_pb";
import { AlarmRequest_AlarmAction as AlarmAction, AlarmType } from "../../proto/gen/etcd/rpc_pb";
import { StateMachine } from "../../state/state-machine";
import { bytes } from "../../state/test-support";
import { openStateDatabase } from "../sqlite";
import { Replay } from "./replay";

type Request = NonNullable<MessageInitShape<typeof LoggedRequestSchema>["request"]>;

function begin(appliedIndexLags = false) {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  const replay = new Replay(state, "data", appliedIndexLags);
  const send = (request: Request, user = "") => {
    const header = { user, authRevision: state.auth.revision };
    replay.apply({
      index: 9,
      type: 0,
      data: toBinary(LoggedRequestSchema, create(LoggedRequestSchema, { header, request })),
    });
  };
  return { state, replay, send };
}

const putOp = { request: { case: "requestPut", value: { key: bytes("k") } } } as const;
const plain: Request = { case: "txn", value: { success: [putOp] } };
const nested: Request = {
  case: "txn",
  value: { success: [{ request: { case: "requestTxn", value: { success: [putOp] } } }] },
};

test("a write without permission is skipped, unless only newer releases check it", () => {
  const { state, send } = begin();
  send({ case: "userAdd", value: { name: "root", password: "as 3.4 logs it" } });
  send({ case: "userAdd", value: { name: "alice", options: { noPassword: true } } });
  send({ case: "userGrantRole", value: { user: "root", role: "root" } });
  send({ case: "enable", value: {} });
  expect(
    Bun.password.verifySync("as 3.4 logs it", Buffer.from(state.auth.user("root")!.password).toString()),
  ).toBe(true);
  send(plain, "alice");
  expect(state.revision).toBe(1);
  send(nested, "root");
  expect(state.revision).toBe(2);
  expect(() => send(nested, "alice")).toThrow("cannot determine how etcd applied entry 9");
});

test("a write under NOSPACE is skipped", () => {
  const { state, send } = begin();
  send({ case: "alarm", value: { action: AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE } });
  send(plain);
  expect(state.revision).toBe(1);
  expect(() => send(nested)).toThrow("cannot determine how etcd applied");
});

test("in etcd 3.4, a put may precede the lease stored in the database", () => {
  const { send } = begin(true);
  const grant: Request = { case: "leaseGrant", value: { ID: 1n, TTL: 9n } };
  send(grant);
  send(grant);
  send({ case: "put", value: { key: bytes("k"), lease: 1n } });
  expect(() => send(grant)).toThrow("cannot determine how etcd applied");
});

test("an unknown request is not skipped", () => {
  expect(() => begin().replay.apply({ index: 9, type: 0, data: Uint8Array.of((15 << 3) | 2, 0) })).toThrow(
    "newer etcd",
  );
});
