import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { Visitor } from "../../test/console/visitor";
import { until } from "../../test/tools/until";
import { bindMethods } from "../api/methods";
import { callOnce } from "../client/test-support";
import type { ServerOptions } from "../config/server-options";
import { lostQuorum } from "../member/managed/lost-quorum";
import { waitReasons } from "../member/managed/protocol";
import { RangeResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { GrpcServer } from "../transport/grpc/server";
import { bindPorts } from "../transport/listener";
import type { ServerPorts } from "./ports";
import type { WaitingState } from "./public-wait";
import { WaitingApis } from "./waiting-apis";

function optionsOf(effectiveFlags: Record<string, string>): ServerOptions {
  const options: Partial<ServerOptions> = { effectiveFlags, settingOrigins: { peers: "KEELSON_PEERS" } };
  return options as ServerOptions;
}

const deployed = {
  flags: { peers: "db-1,db-2,db-3" },
  systemd: {
    peers: "db-1,db-2,db-3",
    "data-dir": "/var/lib/keelson/data",
    "apply-file": "/etc/keelson/apply.yaml",
  },
  helm: { peers: "db.prod.svc", "restore-from-file": "/etc/keelson/config/restore-from" },
};
const totalLoss: WaitingState = {
  reason: "restore",
  cause: "has-backups",
  message:
    "/mnt/<b> contains backups, so an empty cluster is not created; restore them with --restore-from, or remove --prevent-empty-start",
};

async function seenWhile(waiting: WaitingState, flags: Record<string, string>) {
  const client = await bindPorts({ urls: ["http://127.0.0.1:0"] });
  try {
    const apis = new WaitingApis({ client } as ServerPorts, optionsOf(flags));
    apis.open();
    apis.waiting = waiting;
    const visitor = new Visitor(client.urls[0]!);
    const page = await visitor.get("/ui/keys");
    const style = await visitor.get(/stylesheet" href="([^"]+)/.exec(page.html)![1]!);
    expect([page.status, style.status]).toEqual([503, 200]);
    expect(await (await fetch(`${visitor.base}/ui/`)).text()).toStartWith(
      "keelson: this member is not serving",
    );
    const [safe, destructive] = page.text.split("Last resort");
    return { html: page.html, safe, destructive, readyz: (await visitor.get("/readyz")).html };
  } finally {
    await client.close();
  }
}

test.each([
  ["flags", "--restore-from=DESTINATION", "--prevent-empty-start", /KEELSON_|Helm/],
  [
    "systemd",
    "KEELSON_RESTORE_FROM=DESTINATION in /etc/keelson/keelson.env",
    "KEELSON_PREVENT_EMPTY_START",
    /--restore|--prevent|Helm/,
  ],
  ["helm", "restoreFrom to DESTINATION", "backup.preventEmptyStart", /--restore|--prevent|KEELSON_/],
] as const)(
  "after a total loss, the console gives its advice in terms of %s",
  async (kind, restore, empty, foreign) => {
    const { html, safe, destructive, readyz } = await seenWhile(totalLoss, deployed[kind]);
    expect(safe).toContain(restore);
    expect(safe).not.toContain(empty);
    expect(destructive).toContain(empty);
    expect(readyz).toContain(empty);
    expect(html + readyz).not.toMatch(foreign);
    expect(html).not.toMatch(/mnt|Live/);
  },
);

const emptyPeers = ["db-2", "db-3"].map((name) => ({ name, isEmpty: true }));

test.each([
  [1, "Start the members that are down"],
  [2, "restart them with that data"],
])(
  "with %d of 3 members empty, the page says to %p and sets the forced recovery apart",
  async (count, next) => {
    const wait = lostQuorum(3, emptyPeers.slice(0, count));
    const { safe, destructive, html, readyz } = await seenWhile(wait, deployed.systemd);
    expect(safe).toContain(next);
    expect(safe).not.toMatch(/force|empty/i);
    expect(destructive).toContain("KEELSON_FORCE_NEW_CLUSTER_ON");
    expect(readyz.includes("that are down")).toBe(count === 1);
    expect(html + readyz).not.toContain("db-2");
  },
);

test("waiting members with the same /readyz show the same page", async () => {
  const other = { peers: "other.svc", name: "other-0", "data-dir": "/other" };
  expect(await seenWhile(totalLoss, other)).toEqual(await seenWhile(totalLoss, deployed.flags));
  const lost = lostQuorum(3, emptyPeers);
  expect(await seenWhile(lost, other)).toEqual(await seenWhile(lost, deployed.flags));
  const silent: WaitingState = { reason: "unreachable", message: "no response from db-2" };
  for (const flags of Object.values(deployed))
    expect(await seenWhile(silent, flags)).toEqual(await seenWhile(silent, other));
});

test("no reason shows its message without the cluster secret", async () => {
  for (const reason of [...waitReasons, "master-key"] as const)
    for (const known of [{}, totalLoss, lostQuorum(3, emptyPeers)]) {
      const { html, readyz } = await seenWhile({ ...known, reason, message: "MARKER" }, deployed.flags);
      expect(readyz).toContain(` failed: ${reason}: `);
      expect(readyz).toEndWith("see the member's log\n");
      expect(html + readyz).not.toContain("MARKER");
    }
});

test("a gRPC client waits for a member that starts, but is told why a member cannot start", async () => {
  const client = await bindPorts({ urls: ["http://127.0.0.1:0"] });
  const grpc = new GrpcServer({
    methods: bindMethods({ kv: { range: () => create(RangeResponseSchema, { count: 7n }) } }),
  });
  const url = client.urls[0]!;
  const range = () => callOnce(url, "range", { key: Buffer.from("a") }, 60_000).catch(String);
  try {
    const apis = new WaitingApis({ client } as ServerPorts, optionsOf({}));
    apis.open();
    const early = range();
    await until(
      "the client has connected",
      () => client.connections > 0 || Bun.peek.status(early) !== "pending",
    );
    expect((await fetch(`${url}/readyz`)).status).toBe(503);
    apis.waiting = { reason: "disk", message: "the disk is full" };
    expect(await range()).toContain("the data directory is full");
    client.open({ grpc });
    expect(await early).toMatchObject({ count: 7n });
  } finally {
    await grpc.stop(0);
    await client.close();
  }
});
