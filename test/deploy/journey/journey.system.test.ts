/** Follows the manual from page to page on one cluster, because recipes that work alone can fail in combination. */
import { expect } from "bun:test";
import { appendFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { manualBlock, markedBlocks, pageText } from "../../tools/manual";
import { isolatedTest } from "../containers/isolation";
import { ensureSiteTools, type Site, startSite } from "../systemd/site";
import { Application } from "./application";
import { followReadme, installOnEach, names, urlOf } from "./first-start";

const addedNames = ["db-4", "db-5"];
const webPassword = "the password of web";
const install = "sudo keelson init systemd --install";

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

/** An operator who works on db-1. */
function operatorOf(site: Site) {
  const on = (name: string) => site.machines.get(name)!;
  const first = on("db-1");
  return {
    site,
    on,
    run: (script: string) => first.run(script),
    untilSucceeds: (script: string) => first.untilSucceeds(script),
    copy: (files: string, hosts: readonly string[]) =>
      first.run(hosts.map((host) => `scp ${files} ${host}:`).join("\n")),
    /** Adds to the setup file, and applies it. */
    async apply(section: string): Promise<void> {
      appendFileSync(join(first.home, "apply.yaml"), section);
      await first.run(manualBlock("apply commands"));
    },
  };
}

type Operator = ReturnType<typeof operatorOf>;

async function scheduleBackups({ site, apply, run }: Operator): Promise<void> {
  await run(quoted("production", "sudo install -d -o keelson /var/backups/keelson"));
  await installOnEach(
    site,
    `${install} -- ${quoted("backups", "--prevent-empty-start")} /var/backups/keelson`,
  );
  // The test does not wait a minute for the archive.
  await apply(swap(manualBlock("setup: backups"), "logInterval: 1m", "logInterval: 1s"));
  await run(manualBlock("verify backups"));
}

async function encrypt({ site, on, run, untilSucceeds }: Operator): Promise<void> {
  await run(manualBlock("backup identity") + manualBlock("encrypt backups"));
  const flag = quoted("encryption", "--encryption-key-file /etc/master.key");
  await installOnEach(
    site,
    `keelson keygen /etc/master.key; ${quoted("encryption", "sudo chown keelson /etc/master.key")}; ${install} -- ${flag}`,
  );
  for (const name of names) {
    await untilSucceeds(
      `curl -fsS http://${name}:2381/metrics | grep 'encryption_state{state="encrypted"} 1'`,
    );
    expect(await on(name).run("grep -rl 'plain value' /var/lib/keelson || [ $? = 1 ]")).toBe("");
  }
  await untilSucceeds("keelson backup status");
  await run(quoted("encryption", "keelson backup verify --identity key.txt"));
}

async function scale({ site, on, run, copy }: Operator, application: Application): Promise<void> {
  const [grow, shrink] = manualBlock("managed scale").split("\n");
  for (const name of addedNames) await site.add(name);
  await copy("cluster.secret /etc/master.key", addedNames);
  const flags = `${[...names, ...addedNames].join()} --encryption-key-file master.key`;
  const start = swap(manualBlock("production systemd"), names.join(), flags);
  await application.writeDuring(() =>
    Promise.all([run(grow!), ...addedNames.map((name) => on(name).answer(start))]),
  );
  await application.check(addedNames.map(urlOf));
  await application.writeDuring(async () => {
    await run(shrink!);
    for (const name of addedNames) await on(name).run("systemctl disable --now keelson");
  });
  expect((await run("keelson ctl member list")).match(/(?<=, )db-\d/g)?.toSorted()).toEqual(names);
}

/** Returns to a point in time after a mistake: first from the history, and after a compaction from the backups. */
async function restore({ run, untilSucceeds }: Operator, application: Application): Promise<void> {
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

/** The executable only gets another byte. `test/compat/upgrade.test.ts` starts from each release. */
async function upgrade({ site, run }: Operator): Promise<void> {
  await run(markedBlocks("web/docs/backups.md").find(({ text }) => text.includes("snapshot save"))!.text);
  await run(manualBlock("safe to stop"));
  await installOnEach(
    site,
    `cp /usr/local/bin/keelson .; echo >> keelson
    ${swap(install, "keelson", "./keelson")}
    cmp keelson /proc/$(systemctl show --value -p MainPID keelson)/exe`,
  );
}

async function recoverFromTotalLoss({ on, run, copy, untilSucceeds }: Operator): Promise<void> {
  await untilSucceeds(archivedUntilNow());
  for (const name of names) expect(on(name).log()).not.toMatch(/EROFS|EACCES|EPERM|Scheduled restart/);
  await Promise.all(names.map((name) => on(name).powerOff()));
  for (const name of names) {
    rmSync(join(on(name).root, "var/lib/keelson"), { recursive: true });
    await on(name).boot();
  }
  await untilSucceeds("curl -s http://db-1:2381/readyz | grep 'contains backups'");
  expect(on("db-1").log()).toContain("/var/backups/keelson contains backups");
  await copy("key.txt", names.slice(1));
  const flags = `--restore-from /var/backups/keelson ${quoted("restore", "--restore-identity-file key.txt")}`;
  for (const name of names) await on(name).answer(`${install} -- ${flags}`);
  await run(swap(manualBlock("production connect"), "keelson status", ""));
}

isolatedTest(
  import.meta.path,
  "one cluster keeps its data through setup, users, backups, encryption, quotas, scaling, restores, an upgrade and a total loss",
  async () => {
    await using site = await startSite();
    const first = await followReadme(site);
    const operator = operatorOf(site);
    using application = new Application({
      endpoints: names.map(urlOf),
      tls: { caFile: join(first.home, "credentials/ca.crt") },
      login: { name: "web", password: webPassword },
    });
    const step = async (name: string, action: () => Promise<unknown>): Promise<void> => {
      await action().catch((error: unknown) => {
        for (const [host, machine] of site.machines)
          console.error(`${host}:\n${machine.log().slice(-3_000)}`);
        throw new Error(`the step "${name}" failed`, { cause: error });
      });
    };
    const whileWriting = (name: string, action: (operator: Operator) => Promise<unknown>): Promise<void> =>
      step(name, () => application.writeDuring(() => action(operator)));
    const settings = async () => ({
      role: await first.run("keelson ctl role get web"),
      recipient: /age1\w+/.exec(await first.run("keelson backup schedule show"))![0],
      quotas: (await first.run(`${quoted("space", "keelson quota list")} -w json`)).match(
        /"limits":\{.*?\}|"keys":\d+/g,
      )!,
    });

    for (const mark of ["production systemd", "production settings"])
      await installOnEach(site, manualBlock(mark));
    await first.run(`export WEB_PASSWORD='${webPassword}'`);
    await step("users", () => operator.apply(manualBlock("apply file")));
    await whileWriting("backups", scheduleBackups);
    await whileWriting("encryption", encrypt);
    await whileWriting("quotas", ({ apply }) => apply(manualBlock("setup: quotas")));
    await step("scaling", () => scale(operator, application));
    await step("restore", () => restore(operator, application));
    await whileWriting("upgrade", upgrade);
    const before = await settings();
    expect(before.quotas).toContain(`"keys":${Object.keys(application.expected).length}`);
    await step("total loss", () => recoverFromTotalLoss(operator).then(() => application.check()));
    expect(await settings()).toEqual(before);
    await whileWriting("backups of the recovered cluster", async ({ run, untilSucceeds }) => {
      await untilSucceeds("keelson backup status");
      await run("keelson backup verify --identity key.txt");
      await untilSucceeds("keelson status");
      expect(await run("keelson ctl get greeting")).toBe("greeting\nhello\n");
    });
    for (const machine of site.machines.values())
      expect(machine.log()).not.toMatch(/EROFS|EACCES|EPERM|Scheduled restart/);
  },
  ensureSiteTools,
);
