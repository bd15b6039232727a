/** The README's secure cluster on machines db-1, db-2, …, and an operator who has its secret on another machine. */
import { expect } from "bun:test";
import { join } from "node:path";
import { GrpcClient } from "../../../src/client/grpc-client";
import type { ManagedJson } from "../../../src/rest/operations/managed";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import { reasonsBesidesSlowness } from "../../tools/conditions";
import { ensureDebianProgram } from "../../tools/install";
import { manualBlock } from "../../tools/manual";
import { Writer } from "../chart/writer";
import type { Machine } from "./machine";
import { startMachines } from "./network";

const patienceMs = 120_000;

export const founders = ["db-1", "db-2", "db-3"];
export const urlOf = (name: string): string => `https://${name}:2379`;
export const readmeCommand = /^keelson .*?(?= +# on each machine)/m.exec(
  manualBlock("readme: secure cluster"),
)![0];

export const settingsWarning = /settings differ|--peers|--cluster-size|KEELSON_PEERS/i;

export const ensureCurl = (): void => void ensureDebianProgram("curl");

/** Repeats `check` until it passes. Unlike `until`, it reports what was found the last time. */
export async function eventually<Result>(check: () => Promise<Result>): Promise<Result> {
  for (const endMs = performance.now() + patienceMs; ; await Bun.sleep(500)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

export class ReadmeCluster {
  /** The members that the operator's commands connect to. */
  #members: readonly string[] = [];

  private constructor(
    private readonly machines: ReadonlyMap<string, Machine>,
    private readonly admin: Machine,
  ) {}

  /** Runs `scenario` on `count` machines, none of which runs Keelson yet. Prints their logs if it fails. */
  static async run(count: number, scenario: (cluster: ReadmeCluster) => Promise<void>): Promise<void> {
    using network = await startMachines();
    const machines = new Map<string, Machine>();
    for (let number = 1; number <= count; number++)
      machines.set(`db-${number}`, await network.add(`db-${number}`));
    try {
      await scenario(new ReadmeCluster(machines, await network.add("admin")));
    } catch (error) {
      for (const [name, machine] of machines) console.error(`${name}:\n${machine.log().slice(-3_000)}`);
      throw error;
    }
  }

  on(name: string): Machine {
    return this.machines.get(name)!;
  }

  credential(name: string): string {
    return join(this.admin.home, "credentials", name);
  }

  /** Forms the cluster, and writes the key `greeting`. */
  async start(names = founders, command = readmeCommand): Promise<void> {
    await this.admin.run("keelson keygen cluster.secret");
    for (const name of names) {
      await this.admin.run(`scp cluster.secret ${name}:`);
      this.on(name).start(command);
    }
    await this.admin.run(
      "keelson credentials --cluster-secret-file cluster.secret --client root --endpoints db-1:2379",
    );
    await this.untilVoters(names);
    await this.keelson("ctl put greeting hello");
  }

  /** Resolves to all output, whatever the exit code. */
  keelson(words: string): Promise<string> {
    const endpoints = this.#members.map(urlOf).join();
    return this.admin.run(
      `keelson ${words} --cluster-secret-file cluster.secret --endpoints ${endpoints} 2>&1 || :`,
    );
  }

  /** Adds a machine with `keelson managed add`, and resolves to the command with which it was started. */
  async add(name: string): Promise<string> {
    const printed = await this.keelson(`managed add ${name}`);
    const command = /keelson --.*/.exec(printed)?.[0];
    if (command === undefined) throw new Error(`no start command in: ${printed}`);
    await this.admin.run(`scp cluster.secret ${name}:`);
    this.on(name).start(command);
    await this.untilVoters([...this.#members, name]);
    return command;
  }

  /** Sends a GET request with the first root certificate, and verifies the member's. Resolves to the body or to curl's error. */
  get(name: string, path: string): Promise<string> {
    const tls = "--cacert credentials/ca.crt --cert credentials/root.crt --key credentials/root.key";
    return this.admin.run(`curl -sS --max-time 10 ${tls} ${urlOf(name)}${path} 2>&1 || :`);
  }

  /** Waits until exactly these members are voters and ready. Resolves to their ids by name. */
  untilVoters(names: readonly string[]): Promise<Record<string, string>> {
    this.#members = names;
    return eventually(async () => {
      for (const name of names) expect(await this.get(name, "/readyz"), name).toBe("ok\n");
      const state = JSON.parse(await this.keelson("managed status -w json")) as ManagedJson;
      expect(state).toMatchObject({
        size: names.length,
        members: names.map((name) => ({ name, state: "voter" })),
      });
      const listed = [...(await this.keelson("ctl member list")).matchAll(/^(\w+), started, ([\w-]+),/gm)];
      expect(listed).toHaveLength(names.length);
      return Object.fromEntries(listed.map(([, id, name]) => [name!, id!]));
    });
  }

  untilWaiting(name: string, text: string): Promise<void> {
    return eventually(async () => expect(await this.statusAt(name), name).toContain(text));
  }

  /** What `keelson status` prints for this endpoint alone. */
  statusAt(name: string): Promise<string> {
    return this.admin.run(
      `keelson status --cluster-secret-file cluster.secret --endpoints ${urlOf(name)} 2>&1 || :`,
    );
  }

  /** Waits until the status is healthy and every member has compared its settings and peers. No command may warn about them. */
  async expectHealthyWithoutWarning(): Promise<void> {
    await eventually(async () => {
      const { verdict, conditions = [] } = JSON.parse(await this.keelson("status -w json")) as OverviewJson;
      for (const wanted of ["shared-settings", "peers"])
        expect(conditions.filter(({ name }) => name === wanted)).toMatchObject(
          this.#members.map(() => ({ state: "verified" })),
        );
      expect(verdict.kind, verdict.sentence).toBeOneOf(["healthy", "slow"]);
      // A removed machine that is still running is mentioned, but does not change the verdict.
      const reasons = reasonsBesidesSlowness(verdict);
      expect(reasons.filter((reason) => !reason.includes("was removed by an operator"))).toEqual([]);
    });
    for (const command of ["status", "managed status", "doctor"]) {
      const printed = await this.keelson(command);
      expect(printed.replaceAll(/^ok .*/gm, ""), command).not.toMatch(settingsWarning);
    }
  }

  /** Stops a member, and deletes its data directory, whatever it is called. */
  async wipe(name: string): Promise<void> {
    await this.on(name).stop();
    await this.on(name).run("rm -r ./*.keelson");
  }

  /** Its endpoints are updated after a change of members, as the console advises. */
  startWriter(): Writer {
    const [caFile, certFile, keyFile] = ["ca.crt", "root.crt", "root.key"].map((name) =>
      this.credential(name),
    );
    const tls = { caFile, certFile, keyFile };
    return new Writer(() => new GrpcClient({ endpoints: this.#members.map(urlOf), tls }));
  }
}
