import { expect, test } from "bun:test";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { RestHarness } from "./harness";

test("an automatic rollback fires even after its user has lost the permission", async () => {
  await using cleanUp = new AsyncDisposableStack();
  const member = cleanUp.adopt(await RestHarness.start(["--bcrypt-cost=4"]), (started) => started.stop());
  const client = cleanUp.adopt(new GrpcClient(member.url), (opened) => opened.close());
  await member.ask("PUT", "/kv/route", { body: "old" });
  await enableUsers(client, { alice: [Permission_Type.READWRITE, "route"] });
  const asRoot = await loggedIn(client, "root");
  const ask = (user: string, path: string, init: RequestInit = {}) =>
    fetch(`${member.url}/api/v1${path}`, {
      ...init,
      headers: {
        authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}`,
        "content-type": "application/json",
      },
    });
  const body = JSON.stringify({ key: "route", value: "new", seconds: 2 });
  expect((await ask("alice", "/rollbacks", { method: "POST", body })).status).toBe(201);
  await client.call(Auth.method.userRevokeRole, { name: "alice", role: "alice" }, asRoot);
  expect((await ask("alice", "/kv/route")).status).toBe(403);
  await until("the old value is back", async () =>
    (await (await ask("root", "/kv/route")).text()).includes("old"),
  );
});
