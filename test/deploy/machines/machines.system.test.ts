/** Managed clusters on machines with their own networks and host names, set up with the commands that users are shown. */
import { expect, test } from "bun:test";
import { cpSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { GrpcClient } from "../../../src/client/grpc-client";
import type { ManagedJson } from "../../../src/rest/operations/managed";
import { homeTrusting, TestBrowser } from "../../console/browser";
import { reloadUntil, visit } from "../../console/navigation";
import { send, signIn } from "../../console/signing-in";
import { ensureEtcd, etcdTool } from "../../tools/etcd";
import { ensureChromium, ensureDebianProgram } from "../../tools/install";
import { apiServerTool } from "../../tools/kubernetes";
import { manualBlock } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { Writer } from "../chart/writer";
import { isolatedTest } from "../containers/isolation";
import { gateway } from "../containers/network";
import { startApiServer } from "../kubernetes/control-plane";
import type { Machine } from "./machine";
import { startMachines } from "./network";

const patienceMs = 120_000;

/** Waits until exactly these machines are the voters. `status` prints the JSON of `keelson managed status`. */
async function untilVoters(machines: readonly Machine[], status: () => Promise<string>): Promise<void> {
  const wanted = machines.map(({ host }) => `${host.hostname} voter`).join();
  const hasThem = async (): Promise<boolean> => {
    await Bun.sleep(250);
    const { members, stale } = JSON.parse(await status()) as ManagedJson;
    return !stale && members.map(({ name, state }) => `${name} ${state}`).join() === wanted;
  };
  await untilAnswered(wanted, hasThem, patienceMs).catch((error: unknown) => {
    throw new Error(machines.map((machine) => machine.log()).join("\n"), { cause: error });
  });
}

async function writeThroughApiServer(flags: string, credentials: string): Promise<void> {
  const directory = scratchDir("api-server");
  cpSync(credentials, join(directory, "credentials"), { recursive: true });
  const [, servers = "", rest] = /^--etcd-servers=(\S+) (.*)/.exec(flags)!;
  const { api, child } = startApiServer(directory, servers, 6443, `${rest} --advertise-address=${gateway}`);
  const create = async () => {
    await Bun.sleep(250);
    return Boolean(await api.request("POST", "/api/v1/namespaces", { metadata: { generateName: "shop-" } }));
  };
  await untilAnswered(`the API server writes; see ${directory}`, create, patienceMs);
  child.kill("SIGKILL");
}

const newMemberCommand = (page: Page) => page.locator(".command code", { hasText: "--peers" }).textContent();

test("the manual starts a cluster with the README's commands", () => {
  expect(manualBlock("managed start")).toBe(manualBlock("readme: secure cluster"));
});

isolatedTest(
  import.meta.path,
  "the README's secure cluster serves etcdctl, Kubernetes and Chromium, and is scaled, repaired and given a new secret without losing a write",
  async () => {
    using network = await startMachines();
    const machines = [await network.add("db-1"), await network.add("db-2"), await network.add("db-3")];
    const first = machines[0]!;
    const commands = manualBlock("readme: secure cluster")
      .trim()
      .split(/(?<!\\)\n/);
    const write = commands.pop()!;
    const startMember = commands.find((command) => command.endsWith("# on each machine"))!;
    expect(commands.length).toBeLessThanOrEqual(4);
    let printed = "";
    for (const command of commands) {
      if (command === startMember) for (const machine of machines) machine.start(command);
      else if (command.includes("# on db-1")) printed = await first.run(command);
      else throw new Error(`the README does not say where to run: ${command}`);
    }
    expect(await first.run(write)).toContain(/# → (.*)/.exec(write)![1]!);
    expect(await first.run(manualBlock("production connect"))).toContain("Leader");

    const lineOf = (start: string): string => new RegExp(`(?<=^ +)${start}.*`, "m").exec(printed)![0];
    symlinkSync((await ensureEtcd()).etcdctl, join(network.path, "etcdctl"));
    expect(await first.run(lineOf("ETCDCTL_PASSWORD="))).toContain("https://db-3:2379");
    const credentials = join(first.home, "credentials");
    await writeThroughApiServer(lineOf("--etcd-servers="), credentials);

    const [caFile, certFile, keyFile] = ["ca.crt", "root.crt", "root.key"].map((name) =>
      join(credentials, name),
    );
    const browser = await TestBrowser.launch(homeTrusting(caFile!));
    const origin = "https://db-2:2379";
    const page = await browser.page([origin]);
    await signIn(page, origin, "root", readFileSync(join(credentials, "root.password"), "utf8").trim());
    await visit(page, `${origin}/ui/keys?prefix=/registry/namespaces/`);
    expect(await page.locator("main").innerText()).toContain("shop-");

    const endpoints = machines.map(({ host }) => `https://${host.hostname}:2379`);
    const writer = new Writer(() => new GrpcClient({ endpoints, tls: { caFile, certFile, keyFile } }));
    const status = () =>
      first.run("keelson managed status --cluster-secret-file cluster.secret -w json || :");
    await visit(page, `${origin}/ui/members/scale?size=5`);
    const start = (await newMemberCommand(page))!;
    await send(page, "Scale to 5");
    expect(await newMemberCommand(page)).toBe(start);
    const added = [await network.add("db-4"), await network.add("db-5")];
    for (const machine of added) {
      await first.run(`scp cluster.secret ${machine.host.hostname}:`);
      machine.start(start);
    }
    await untilVoters([...machines, ...added], status);
    const read = "keelson ctl get greeting --cluster-secret-file cluster.secret --endpoints db-5:2379";
    await untilAnswered("db-5 serves clients", async () => (await first.run(read)).includes("hello"));

    const untilWritten = (): Promise<unknown> => {
      const count = writer.acknowledged.length;
      return until("a write is acknowledged", () => writer.acknowledged.length > count, patienceMs);
    };
    await untilWritten();

    await visit(page, `${origin}/ui/members/scale?size=3`);
    await send(page, "Scale to 3", { "Type 3 to confirm": "3" });
    await untilVoters(machines, status);
    await reloadUntil(page.getByText("db-4 removed"));
    for (const machine of added) await machine.stop();
    expect(browser.incidents.found).toEqual([]);
    await browser.close();

    const asRoot = (command: string) => first.run(`keelson ${command} --cluster-secret-file cluster.secret`);
    /** Clients are served while the member is down, so the two others must accept each other. */
    const restart = async (machine: Machine, meanwhile: string): Promise<void> => {
      const check = `status --safe-to-stop ${machine.host.hostname}`;
      const isSafe = () => Bun.sleep(250).then(async () => Boolean(await asRoot(check)));
      await untilAnswered(check, isSafe, patienceMs);
      await machine.stop();
      await machine.run(meanwhile);
      await untilWritten();
      machine.start(startMember);
    };
    const thirdId = async () =>
      /^\w+(?=, started, db-3,.*false$)/m.exec(await asRoot("ctl member list"))?.[0];
    const wipedId = (await thirdId())!;
    await restart(machines[2]!, "rm -r default.keelson");
    const isReplaced = () => Bun.sleep(250).then(async () => ![wipedId, undefined].includes(await thirdId()));
    await untilAnswered("db-3 is replaced", isReplaced, patienceMs);

    await first.run("keelson keygen new; cp cluster.secret old; cp -r credentials old-credentials");
    for (const host of ["db-2", "db-3"]) await first.run(`scp old ${host}:; scp new ${host}:`);
    for (const lines of ["old new", "new old", "new"]) {
      for (const machine of machines) await restart(machine, `cat ${lines} > cluster.secret`);
      await asRoot("credentials --client root");
    }
    await untilVoters(machines, status);
    await untilWritten();
    await writer.stop();
    expect(await writer.missing()).toEqual([]);
    expect(await first.run(write)).toContain('"revision"');
    const readWith = (directory: string) =>
      first.run(
        `curl -f --cacert ${caFile} --cert ${directory}/root.crt --key ${directory}/root.key ${origin}/api/v1/kv/greeting`,
      );
    expect(await readWith("credentials")).toBe("hello");
    await expect(readWith("old-credentials")).rejects.toThrow("curl: (");
  },
  () => {
    for (const program of ["certutil", "curl", "openssl"] as const) ensureDebianProgram(program);
    for (const tool of [apiServerTool, etcdTool]) tool.ensure();
    ensureChromium();
  },
);

isolatedTest(
  import.meta.path,
  "the command that keelson scale prints adds a member to a list of addresses and to a DNS name, with and without --secure",
  async () => {
    using network = await startMachines();
    const grow = async (group: string, usesDns: boolean, isSecure: boolean): Promise<void> => {
      // Machines that are listed by address have no names that the others could resolve.
      const [old, added] = [
        await network.add(`${group}-1`, usesDns),
        await network.add(`${group}-2`, usesDns),
      ];
      network.addresses[group] = [old.host.address];
      await old.run(`keelson keygen secret; scp secret ${group}-2:`);
      const peers = usesDns ? `dns:${group}` : old.host.address;
      old.start(
        `keelson --peers ${peers} --cluster-size 1 --cluster-secret-file secret${isSecure ? " --secure" : ""}`,
      );
      const login = isSecure ? "--cluster-secret-file secret" : "";
      const status = () => old.run(`keelson managed status ${login} -w json || :`);
      await untilVoters([old], status);
      const printed = await old.run(`keelson scale 2 ${login} 2>/dev/null`);
      expect(printed.includes("DNS records")).toBe(usesDns);
      network.addresses[group] = [old.host.address, added.host.address];
      added.start(/(?<=^ {2})keelson .*/m.exec(printed)![0]);
      await untilVoters([old, added], status);
    };
    await Promise.all([
      grow("list", false, false),
      grow("secure-list", false, true),
      grow("dns", true, false),
      grow("secure-dns", true, true),
    ]);
  },
  () => void ensureDebianProgram("curl"),
);
