/** Two PostgreSQL nodes under Patroni. The watched value is a field of its dynamic configuration. */
import { expect } from "bun:test";
import type { ChildProcess } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { postgresTool } from "../tools/applications";
import { runToEnd, type Tool } from "../tools/install";
import { freePorts } from "../tools/server";
import { type Application, eventually, request, type Setting, startProcess } from "./application";

/** PostgreSQL refuses to run as root. In a user namespace it has another ID, and can still read the tool cache. */
const withoutRoot = ["unshare", "--map-user=postgres", "--map-group=postgres"];

async function startNode(name: string, { directory, settings }: Setting, libraries: readonly Tool[]) {
  const [apiPort = 0, sqlPort = 0] = await freePorts(2);
  const programs = dirname(postgresTool.ensure());
  const address = (port: number) => ({ listen: `127.0.0.1:${port}`, connect_address: `127.0.0.1:${port}` });
  const configuration = {
    ...(Bun.YAML.parse(settings) as object),
    scope: "test",
    name,
    restapi: address(apiPort),
    bootstrap: { dcs: { loop_wait: 2 }, initdb: ["no-sync"] },
    watchdog: { mode: "off" },
    postgresql: {
      ...address(sqlPort),
      bin_dir: programs,
      data_dir: join(directory, name),
      pgpass: join(directory, `${name}.pgpass`),
      authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      pg_hba: ["host all,replication all 127.0.0.1/32 trust"],
      basebackup: ["no-sync", { checkpoint: "fast" }],
      // With mmap, a server that is killed leaves no files in /dev/shm.
      parameters: { unix_socket_directories: "", fsync: "off", dynamic_shared_memory_type: "mmap" },
    },
  };
  writeFileSync(join(directory, `${name}.yaml`), JSON.stringify(configuration));
  const launch = (): ChildProcess =>
    startProcess(directory, name, [...withoutRoot, "python3", "-m", "patroni", `${name}.yaml`], {
      PYTHONPATH: libraries.map((tool) => tool.ensure()).join(":"),
    });
  let child = launch();
  return {
    name,
    apiPort,
    start: () => void (child = launch()),
    async stop(): Promise<void> {
      child.kill("SIGTERM");
      await eventually(`${name} stops`, async () => child.exitCode !== null);
    },
    crash(): void {
      child.kill("SIGKILL");
      runToEnd([
        ...withoutRoot,
        join(programs, "pg_ctl"),
        "stop",
        "-m",
        "immediate",
        "-D",
        join(directory, name),
      ]);
    },
    is: async (role: "primary" | "replica") => (await request(apiPort, `/${role}`)).ok,
    sql: (text: string): string =>
      runToEnd([join(programs, "psql"), "-XAtc", text, `postgres://postgres@127.0.0.1:${sqlPort}`]).trim(),
  };
}

export async function startPatroni(
  setting: Setting,
  version: string,
  libraries: readonly Tool[],
): Promise<Application> {
  let primary = await startNode("pg-1", setting, libraries);
  await eventually("pg-1 is the primary", () => primary.is("primary"));
  expect(await (await request(primary.apiPort, "/patroni")).json()).toMatchObject({ patroni: { version } });
  primary.sql("create table writes ()");
  let replica = await startNode("pg-2", setting, libraries);
  let rows = 0;

  async function replicates(): Promise<void> {
    await eventually("there is a primary and a replica", async () => {
      if (await replica.is("primary")) [primary, replica] = [replica, primary];
      if (!(await primary.is("primary")) || !(await replica.is("replica"))) return false;
      // Patroni reports a primary before PostgreSQL has finished its promotion.
      return primary.sql("select pg_is_in_recovery()") === "f";
    });
    primary.sql("insert into writes default values");
    rows++;
    await eventually(
      "the replica has every row",
      async () => replica.sql("select count(*) from writes") === String(rows),
    );
  }

  // Patroni demotes a primary by restarting it.
  const primaryStart = (): string => primary.sql("select pg_postmaster_start_time()");
  await replicates();
  let started = primaryStart();

  return {
    write: (value) =>
      eventually("Patroni changes its configuration", async () => {
        const body = JSON.stringify({ value });
        return (await request(primary.apiPort, "/config", { method: "PATCH", body })).ok;
      }),
    async sees(value) {
      const answers = [primary, replica].map(async ({ apiPort }) =>
        (await request(apiPort, "/config")).json(),
      );
      return (await Promise.all(answers)).every((answer) => (answer as { value?: string }).value === value);
    },
    async check(wasDenied) {
      await replicates();
      if (!wasDenied) expect(primaryStart(), "the primary was not demoted").toBe(started);
      await primary.stop();
      await eventually(`${replica.name} takes over`, () => replica.is("primary"));
    },
    async recover() {
      primary.start();
      await replicates();
      started = primaryStart();
    },
    async finish() {
      primary.crash();
      await eventually(`${replica.name} takes over when the lease expires`, () => replica.is("primary"));
      expect(replica.sql("select count(*) from writes")).toBe(String(rows));
    },
  };
}
