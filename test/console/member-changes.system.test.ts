/** The README's secure cluster changes its members through Chromium, on machines with their own networks and host names. */
import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import type { ManagedJson } from "../../src/rest/operations/managed";
import { Writer } from "../deploy/chart/writer";
import { isolatedTest } from "../deploy/containers/isolation";
import type { Machine } from "../deploy/machines/machine";
import { startMachines } from "../deploy/machines/network";
import { ensureChromium, ensureDebianProgram } from "../tools/install";
import { until, untilAnswered } from "../tools/until";
import { findingsInEveryLook, homeTrusting, TestBrowser } from "./browser";
import { addMember, removeMember, replaceMember, type RunOn } from "./changing-members";
import { says } from "./navigation";
import { signIn } from "./signing-in";

const patienceMs = 120_000;
const secret = "--cluster-secret-file cluster.secret";
const startFounder = `keelson --peers db-1,db-2,db-3 ${secret} --secure`;

isolatedTest(
  import.meta.path,
  "Chromium adds, removes and replaces named members with the commands that it shows, and no write is lost",
  async () => {
    using network = await startMachines();
    const names = ["db-1", "db-2", "db-3", "db-4", "db-5"];
    const machines: Machine[] = [];
    for (const name of names) machines.push(await network.add(name));
    const on = (name: string): Machine => machines[names.indexOf(name)]!;
    const run: RunOn = async (name, command) =>
      command.startsWith("keelson --") ? on(name).start(command) : on(name).run(command);
    const first = on("db-1");
    const prints = (command: string, text: string) =>
      untilAnswered(
        `${command} prints ${text}`,
        () => Bun.sleep(250).then(async () => (await first.run(command)).includes(text)),
        patienceMs,
      );

    await first.run("keelson keygen cluster.secret; scp cluster.secret db-2:; scp cluster.secret db-3:");
    for (const machine of machines.slice(0, 3)) machine.start(startFounder);
    await first.run(`keelson credentials ${secret} --client root`);
    const [caFile, certFile, keyFile, passwordFile] = ["ca.crt", "root.crt", "root.key", "root.password"].map(
      (name) => join(first.home, "credentials", name),
    );
    const browser = await TestBrowser.launch(homeTrusting(caFile!));
    const origin = "https://db-1:2379";
    const page = await browser.page([origin]);
    await signIn(page, origin, "root", readFileSync(passwordFile!, "utf8").trim());
    const endpoints = names.map((name) => `https://${name}:2379`);
    const writer = new Writer(() => new GrpcClient({ endpoints, tls: { caFile, certFile, keyFile } }));
    const hasVoters = async (...voters: string[]): Promise<void> => {
      const count = writer.acknowledged.length;
      await until("a write is acknowledged", () => writer.acknowledged.length > count, patienceMs);
      const state = JSON.parse(
        await first.run(`keelson managed status ${secret} -w json || :`),
      ) as ManagedJson;
      expect(state).toMatchObject({
        size: voters.length,
        members: voters.map((name) => ({ name, state: "voter" })),
      });
    };

    await addMember(page, run, "db-4");
    await hasVoters("db-1", "db-2", "db-3", "db-4");

    await prints(`keelson ctl move-leader db-2 ${secret} --endpoints ${endpoints.slice(0, 4).join()}`, "");
    await removeMember(page, "db-2");
    await hasVoters("db-1", "db-3", "db-4");

    // db-2 is still running, and must not take the free place.
    await on("db-3").stop();
    await replaceMember(page, run, "db-3", "db-5");
    await hasVoters("db-1", "db-4", "db-5");
    await says(page, "main", "Erase the data, secrets and settings on db-3");
    expect(await page.locator("main").textContent()).not.toContain("--peers");
    expect(await findingsInEveryLook(page)).toEqual([]);
    await prints(`keelson status ${secret} --endpoints db-2 2>&1 || :`, "keelson managed add db-2");

    await on("db-4").stop();
    await on("db-4").run("rm -r ./*");
    await replaceMember(page, run, "db-4", "db-4");
    expect(browser.incidents.found).toEqual([]);
    await browser.close();

    // None of the peers that db-1 lists is a member now.
    await first.stop();
    await first.run("rm -r default.keelson");
    first.start(startFounder);
    await prints(`keelson managed status ${secret}`, "db-1 promoted");
    await prints(`keelson status ${secret}`, "Healthy");
    await hasVoters("db-1", "db-4", "db-5");
    await writer.stop();
    expect(await writer.missing()).toEqual([]);
  },
  () => {
    for (const program of ["certutil", "curl"] as const) ensureDebianProgram(program);
    ensureChromium();
  },
);
