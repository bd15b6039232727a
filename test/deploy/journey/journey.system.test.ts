/** Follows the manual from page to page on one cluster, because recipes that work alone can fail in combination. */
import { expect } from "bun:test";
import {
  appendFileSync,
  chmodSync,
  chownSync,
  cpSync,
  mkdirSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { deploymentFiles } from "../../../src/deploy/files";
import { ensureDebianProgram } from "../../tools/install";
import { manualBlock, markedBlocks, pageText } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { keelsonImage } from "../containers/image";
import { isolatedTest } from "../containers/isolation";
import { startMachines } from "../machines/network";
import { runShell } from "../manual-shell";
import { allowedSystemCalls, Machine } from "../systemd/machine";
import { Application } from "./application";

const names = ["keelson-1", "keelson-2", "keelson-3"];
const addedNames = ["keelson-4", "keelson-5"];
const webPassword = "the password of web";
const urlOf = (name: string): string => `https://${name}:2379`;

/** Like `replace`, but fails if the manual no longer has the text. */
function swap(text: string, from: string | RegExp, to: string): string {
  expect(text).toMatch(from);
  return text.replace(from, to);
}

/** Returns a command or setting that a page gives in its prose. */
function quoted(page: string, text: string): string {
  expect(pageText(`web/docs/${page}.md`).replaceAll("\n", " ")).toContain(`\`${text}\``);
  return text;
}

const linesOf = (block: string, pattern: RegExp): string =>
  block
    .split("\n")
    .filter((line) => pattern.test(line))
    .join("\n");

/** A workstation with the directory of `keelson init`, and machines with systemd that share a backup directory. */
async function startSite() {
  const network = await startMachines();
  const workstation = await network.add("workstation");
  const backups = scratchDir("backups");
  chmodSync(backups, 0o755);
  mkdirSync(join(backups, "keelson"));
  chownSync(join(backups, "keelson"), 2379, 2379);
  const shared = {
    "/usr/local/bin": join(keelsonImage().directory, "usr/local/bin"),
    "/var/backups": backups,
  };
  const allowedCalls = allowedSystemCalls(deploymentFiles("systemd").get("keelson.service")!);
  const machines = new Map<string, Machine>();
  for (const name of [...names, ...addedNames])
    machines.set(name, new Machine((await network.add(name)).host, shared));
  await workstation.run(manualBlock("production systemd"));

  const path = (file: string): string => join(workstation.home, file);
  const variables = `${linesOf(manualBlock("production systemd client"), /^export /)}\nexport WEB_PASSWORD='${webPassword}'`;
  const run = (script: string): Promise<string> => workstation.run(`${variables}\n${script}`);
  const runOn = (name: string, script: string, cwd = "/"): Promise<string> =>
    runShell(script, {
      cwd,
      path: "/usr/local/bin:/usr/bin:/bin",
      wrapper: [...machines.get(name)!.enter(), "env", "-i"],
    });

  async function install(name: string): Promise<void> {
    const copy = scratchDir("copy");
    cpSync(path("keelson"), copy, { recursive: true });
    await runOn(name, `systemctl() { :; }\n${manualBlock("production systemd install")}`, copy);
  }

  async function start(some: readonly string[]): Promise<void> {
    for (const name of some) machines.get(name)!.start(allowedCalls);
    await Promise.all(some.map((name) => machines.get(name)!.ready()));
  }

  /** Repeats a command that only reports, until it succeeds. */
  async function untilSucceeds(script: string): Promise<void> {
    let problem: unknown;
    const succeeds = (): Promise<boolean> =>
      run(script).then(
        () => true,
        (error: unknown) => ((problem = error), Bun.sleep(300).then(() => false)),
      );
    await until(script, succeeds, 120_000).catch(() => Promise.reject(problem as Error));
  }

  return {
    machines,
    path,
    run,
    runOn,
    start,
    untilSucceeds,
    /** Sets a variable that `keelson.env` has, possibly as a comment. */
    set(name: string, value: string): void {
      const file = path("keelson/keelson.env");
      writeFileSync(
        file,
        swap(readFileSync(file, "utf8"), new RegExp(`^#?${name}=.*`, "m"), `${name}=${value}`),
      );
    },
    install,
    async installAndStart(some: readonly string[]): Promise<void> {
      for (const name of some) await install(name);
      await start(some);
    },
    /** "Restart a member", with the current files of the workstation. */
    async restart(name: string): Promise<void> {
      await install(name);
      await untilSucceeds(swap(manualBlock("safe to stop"), "db-2", name));
      expect(await machines.get(name)!.stop()).toBe(0);
      await start([name]);
      await untilSucceeds(`curl -fsS http://${name}:2381${quoted("members", "/readyz/in_sync")}`);
    },
    /** Adds to the setup file, and applies it. */
    async apply(section: string): Promise<void> {
      appendFileSync(path("apply.yaml"), section);
      await run(manualBlock("apply commands"));
    },
    [Symbol.dispose]: () => network[Symbol.dispose](),
  };
}

type Site = Awaited<ReturnType<typeof startSite>>;

async function scheduleBackups({ apply, run }: Site): Promise<void> {
  // The test does not wait a minute for the archive.
  await apply(swap(manualBlock("setup: backups"), "logInterval: 1m", "logInterval: 1s"));
  await run(manualBlock("verify backups"));
}

async function encrypt({ run, runOn, restart, untilSucceeds }: Site): Promise<void> {
  await run(manualBlock("encrypt backups"));
  await run(linesOf(manualBlock("production systemd encryption"), /master-key/));
  for (const name of names) await restart(name);
  for (const name of names) {
    await untilSucceeds(
      `curl -fsS http://${name}:2381/metrics | grep 'encryption_state{state="encrypted"} 1'`,
    );
    expect(await runOn(name, "grep -rl 'plain value' /var/lib/keelson || [ $? = 1 ]")).toBe("");
  }
  await untilSucceeds("keelson backup status");
  await run(quoted("encryption", "keelson backup verify --identity key.txt"));
}

async function scale(site: Site, application: Application): Promise<void> {
  const [grow, shrink] = manualBlock("managed scale").split("\n");
  const listInSettings = (all: readonly string[]): void => {
    site.set(quoted("members", "KEELSON_PEERS"), all.join());
    site.set(quoted("members", "KEELSON_CLUSTER_SIZE"), String(all.length));
  };
  await application.writeDuring(async () => {
    listInSettings([...names, ...addedNames]);
    await Promise.all([site.run(grow!), site.installAndStart(addedNames)]);
  });
  await application.check(addedNames.map(urlOf));
  await application.writeDuring(async () => {
    await site.run(shrink!);
    for (const name of addedNames) await site.machines.get(name)!.stop();
    listInSettings(names);
  });
  expect((await site.run("keelson ctl member list")).match(/(?<=, )keelson-\d/g)?.toSorted()).toEqual(names);
}

/** Returns to a point in time after a mistake: first from the history, and after a compaction from the backups. */
async function restore({ run, untilSucceeds }: Site, application: Application): Promise<void> {
  const command = `${manualBlock("restore to five minutes ago").trim()} --yes`;
  for (const isCompacted of [false, true]) {
    // Times are accurate to a second.
    await Bun.sleep(1_500);
    const toThen = swap(command, '"5 min ago"', new Date().toISOString());
    await Bun.sleep(1_500);
    await run("keelson ctl put web/0 mistake; keelson ctl del web/1");
    if (isCompacted) {
      await untilSucceeds(archivedUntilNow());
      await run(`${quoted("space", "keelson space compact now")} --yes`);
      const printed = await run(`${toThen} ${quoted("restore", "--identity key.txt")}`);
      expect(printed).toContain("Replaced the store");
      await run(`${/keelson restore --confirm \S+/.exec(printed)![0]} --yes`);
    } else expect(await run(toThen)).toContain("2 keys written, 0 keys deleted");
    await application.check();
  }
}

/** A command that succeeds once the archived log covers the present moment. */
function archivedUntilNow(): string {
  const archived = `$(keelson backup status -w json | grep -o '"archivedUntil": *"[^"]*' | cut -d'"' -f4)`;
  return `archived=${archived}; [[ $archived > ${new Date(Date.now() + 1_000).toISOString()} ]]`;
}

/** The executable stays the same, because `--secure` is new. `test/compat/upgrade.test.ts` starts from each release. */
async function upgrade({ run, runOn, restart }: Site): Promise<void> {
  await run(markedBlocks("web/docs/backups.md").find(({ text }) => text.includes("snapshot save"))!.text);
  await run(manualBlock("production systemd"));
  for (const name of names) await runOn(name, manualBlock("production systemd check"));
  const isLeader = async (name: string): Promise<boolean> =>
    /^etcd_server_is_leader 1/m.test(await (await fetch(`http://${name}:2381/metrics`)).text());
  const last: string[] = [];
  for (const name of names) {
    if (await isLeader(name)) last.push(name);
    else await restart(name);
  }
  for (const name of last) await restart(name);
}

async function recoverFromTotalLoss(site: Site): Promise<void> {
  await site.untilSucceeds(archivedUntilNow());
  await Promise.all(names.map((name) => site.machines.get(name)!.stop("SIGKILL")));
  for (const name of names) await site.runOn(name, "rm -r /var/lib/keelson /etc/keelson");
  cpSync(site.path("key.txt"), site.path("keelson/secrets/identity"));
  site.set(quoted("restore", "KEELSON_RESTORE_FROM"), "/var/backups/keelson");
  site.set(quoted("restore", "KEELSON_RESTORE_IDENTITY_FILE"), "/etc/keelson/secrets/identity");
  await site.installAndStart(names);
}

isolatedTest(
  import.meta.path,
  "one cluster keeps its data through setup, users, backups, encryption, quotas, scaling, restores, an upgrade and a total loss",
  async () => {
    using site = await startSite();
    using application = new Application({
      endpoints: names.map(urlOf),
      tls: { caFile: site.path("keelson/secrets/ca.crt") },
      login: { name: "web", password: webPassword },
    });
    const step = async (name: string, action: () => Promise<unknown>): Promise<void> => {
      await action().catch((error: unknown) => {
        for (const [host, machine] of site.machines)
          console.error(`${host}:\n${machine.log().slice(-3_000)}`);
        throw new Error(`the step "${name}" failed`, { cause: error });
      });
    };
    const whileWriting = (name: string, action: (site: Site) => Promise<unknown>): Promise<void> =>
      step(name, () => application.writeDuring(() => action(site)));
    const settings = async () => ({
      role: await site.run("keelson ctl role get web"),
      recipient: /age1\w+/.exec(await site.run("keelson backup schedule show"))![0],
      quotas: (await site.run(`${quoted("space", "keelson quota list")} -w json`)).match(
        /"limits":\{.*?\}|"keys":\d+/g,
      )!,
    });

    await step("production setup", async () => {
      await site.installAndStart(names);
      expect(await site.run(manualBlock("production systemd client"))).toStartWith("OK\n");
    });
    await step("users", () => site.apply(manualBlock("apply file")));
    await whileWriting("backups", scheduleBackups);
    await whileWriting("encryption", encrypt);
    await whileWriting("quotas", ({ apply }) => apply(manualBlock("setup: quotas")));
    await step("scaling", () => scale(site, application));
    await step("restore", () => restore(site, application));
    await whileWriting("upgrade", upgrade);
    const before = await settings();
    expect(before.quotas).toContain(`"keys":${Object.keys(application.expected).length}`);
    await step("total loss", () => recoverFromTotalLoss(site).then(() => application.check()));
    expect(await settings()).toEqual(before);
    await whileWriting("backups of the recovered cluster", async ({ run, untilSucceeds }) => {
      await untilSucceeds("keelson backup status");
      await run("keelson backup verify --identity key.txt");
      await untilSucceeds("keelson status");
      expect(await run("keelson ctl get greeting")).toBe("greeting\nhello\n");
    });
    for (const machine of site.machines.values()) expect(machine.log()).not.toMatch(/EROFS|EACCES|EPERM/);
    expect(names.flatMap((name) => site.machines.get(name)!.exitCodes)).toEqual([]);
  },
  () => {
    for (const program of ["curl", "strace", "systemd-analyze"] as const) ensureDebianProgram(program);
  },
);
