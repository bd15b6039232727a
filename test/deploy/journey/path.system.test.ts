/** A new user's path on one cluster: the README, the production page, a migration, and then the console. */
import { expect } from "bun:test";
import { copyFileSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import { homeTrusting, TestBrowser } from "../../console/browser";
import {
  addMember,
  finishChange,
  removeMember,
  replaceMember,
  type RunOn,
} from "../../console/changing-members";
import { restoreFromRow } from "../../console/restoring";
import { signIn } from "../../console/signing-in";
import { ensureEtcd, etcdTool } from "../../tools/etcd";
import { ensureChromium, ensureDebianProgram } from "../../tools/install";
import { manualBlock } from "../../tools/manual";
import { Writer } from "../chart/writer";
import { isolatedTest } from "../containers/isolation";
import { ensureSiteTools, type Site, startSite, type SystemdMachine } from "../systemd/site";
import { followReadme, installOnEach, names, urlOf } from "./first-start";

const etcdPassword = "password-of-etcd";
const laterNames = ["db-4", "db-5"];

/** Starts an etcd with TLS and users, and gives db-1 the CA certificate that the migration page asks for. */
async function startSource(site: Site): Promise<SystemdMachine> {
  const source = await site.add("etcd-1");
  const { etcd, etcdctl } = await ensureEtcd();
  for (const program of [etcd, etcdctl]) copyFileSync(program, join(source.root, "bin", basename(program)));
  await source.run("keelson certs etcd-1; scp certs/ca.crt db-1:etcd-ca.crt");
  await source.start(`etcd --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls ${urlOf("etcd-1")} \
    --cert-file certs/etcd-1/server.crt --key-file certs/etcd-1/server.key`);
  await source.run(`old() { etcdctl --endpoints ${urlOf("etcd-1")} --cacert certs/ca.crt "$@"; }`);
  await source.untilSucceeds("old put web/color red");
  await source.run(`old put web/color blue; old user add root:${etcdPassword}; old user add web:web
    old role add web; old role grant-permission web --prefix readwrite web/; old user grant-role web web
    old role add root; old user grant-role root root; old auth enable`);
  return source;
}

isolatedTest(
  import.meta.path,
  "the README's cluster becomes a service, replaces an etcd, and is managed in Chromium without losing a write",
  async () => {
    await using site = await startSite();
    const first = await followReadme(site);
    for (const name of laterNames) await site.add(name);
    const file = (name: string): string => join(first.home, "credentials", name);
    const curl = (password: string, request: string) =>
      first.run(
        `curl -fsS --cacert credentials/ca.crt -u root:${password} ${urlOf("db-1")}/api/v1/${request}`,
      );
    async function whileWriting(password: string, operation: () => Promise<void>): Promise<void> {
      const endpoints = [...names, ...laterNames].map(urlOf);
      const login = { name: "root", password };
      const writer = new Writer(() => new GrpcClient({ endpoints, tls: { caFile: file("ca.crt") }, login }));
      await operation().finally(() => writer.stop());
      expect(writer.acknowledged.length).toBeGreaterThan(10);
      expect(await writer.missing()).toEqual([]);
    }

    const firstPassword = readFileSync(file("root.password"), "utf8").trim();
    const members = await first.run("keelson ctl member list");
    await whileWriting(firstPassword, async () => {
      for (const mark of ["production systemd", "production settings"])
        await installOnEach(site, manualBlock(mark));
    });
    expect(await curl(firstPassword, "kv/greeting")).toBe("hello");
    expect(await first.run("keelson ctl member list")).toBe(members);
    expect((await first.attempt("keelson doctor")).out).toContain("Add a backup schedule");

    const source = await startSource(site);
    const login = { "Password: ": etcdPassword };
    expect(await first.answer(manualBlock("migration: report"), login)).toContain("Root password: replaced");
    expect(
      await first.answer(manualBlock("migration: run"), { ...login, "[y/N]": "y", "press Enter": "" }),
    ).toContain("migration complete");
    await first.run("scp credentials/ca.crt etcd-1:");
    const read = async (client: string): Promise<unknown> =>
      (JSON.parse(await source.run(`${client} --user web:web get web/color -w json`)) as { kvs: unknown })
        .kvs;
    const migrated = await read(`etcdctl --endpoints ${urlOf("db-2")} --cacert ca.crt`);
    expect(migrated).toMatchObject([{ value: btoa("blue") }]);
    expect(migrated).toEqual(await read("old"));

    const browser = await TestBrowser.launch(homeTrusting(file("ca.crt")));
    const page = await browser.page([urlOf("db-1")]);
    await signIn(page, urlOf("db-1"), "root", etcdPassword);
    const run: RunOn = async (name, command) => site.machines.get(name)?.answer(command);
    await whileWriting(etcdPassword, async () => {
      await addMember(page, run, "db-4");
      await removeMember(page, "db-2");
      await finishChange(page, run);
      await site.machines.get("db-3")!.powerOff();
      site.machines.delete("db-3");
      await replaceMember(page, run, "db-3", "db-5");
      await finishChange(page, run);
    });
    await first.run("export KEELSON_ENDPOINTS=db-1:2379,db-4:2379,db-5:2379");
    await first.untilSucceeds("keelson status");
    const listed = await first.run("keelson ctl member list");
    expect(listed.match(/(?<=, )db-\d/g)?.toSorted()).toEqual(["db-1", ...laterNames]);

    await first.run("keelson snapshot take");
    await first.run("keelson ctl put web/color mistake");
    await restoreFromRow(page);
    expect(await curl(etcdPassword, "kv/web/color")).toBe("blue");
    await browser.close();
  },
  () => {
    ensureSiteTools();
    ensureDebianProgram("certutil");
    ensureChromium();
    etcdTool.ensure();
  },
);
