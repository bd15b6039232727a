/** Which backup recipients are in effect after a sequence of setup files. */
import { afterEach, expect, test } from "bun:test";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import type { BackupStatusJson } from "../../src/rest/operations/backups";
import { type Cluster, startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

let cluster: Cluster;
afterEach(() => cluster.kill());

const keys = new Map(["A", "B", "C", "D"].map((name) => [name, generateIdentity()]));
const recipientsOf = (names: string) => Array.from(names, (name) => keys.get(name)!.recipient);

// A step is "listed=in effect", where "-" omits the field. Each step also has its own destination, except "same".
test.each([
  ["0.5.0", "A", "B", "A=B C=C"],
  ["0.5.0", "A", "B", "-=B A=B"],
  ["0.5.0", "A", "B", "same=B B=B A=B AC=B BC=BC"],
  ["0.5.0", "", "B", "=B B=B =B"],
  ["0.5.0", "A", "A", "C=C A=C =C C=C"],
  ["this release", "A", "", "A=A =A"],
  ["this release", "A", "B", "AC=B B=B A=B"],
  ["this release", "A", "AB", "A=AB ABC=ABC A=A"],
])("under %s, the file lists '%s' and a command sets '%s', then: %s", async (release, first, set, steps) => {
  const folder = scratchDir("file-recipients");
  const file = join(folder, "setup.yaml");
  const write = (names: string, destination: number) => {
    const recipients = names === "-" ? undefined : recipientsOf(names);
    const to = [join(folder, `backups-${destination}`)];
    writeFileSync(file, JSON.stringify({ backup: { schedule: "@yearly", to, recipients } }));
    return to;
  };
  const to = write(first, 0);
  cluster = await startCluster({
    firstStart: () => (release === "0.5.0" ? { executable: ensureReleased(release) } : {}),
    size: 1,
    kind: "keelson",
    flags: [`--apply-file=${file}`, "--bcrypt-cost=4"],
  });
  const member = cluster.members[0]!;
  const api = new RestoreClient(member.clientUrl);
  await api.ok("PUT", "/backups/schedule", { when: "@yearly", to, recipients: recipientsOf(set) });
  for (const [at, step] of steps.split(" ").entries()) {
    const [listed = "", expected = ""] = step.split("=");
    await member.stop();
    const destinations = listed === "same" ? to : write(listed, at + 1);
    await member.start();
    const found = await api.ok<{ to: string[]; recipients?: string[] }>("GET", "/backups/schedule");
    expect(found.to).toEqual(destinations);
    expect(found.recipients?.toSorted() ?? [], step).toEqual(recipientsOf(expected).toSorted());
  }
});

/** No API exposes the replaced recipients, so this searches the Raft log and the database. */
const hasReplaced = (dataDir: string): boolean =>
  Bun.spawnSync(["grep", "-rq", '"replacedRecipients":.[0-9]', dataDir]).success;

/** Starts a single member whose file lists A. */
async function startWithFile(first: { executable?: string }, keep: string) {
  const folder = scratchDir("file-recipients");
  const [file, identities] = [join(folder, "setup.yaml"), join(folder, "identities")];
  const backup = { schedule: "@yearly", to: join(folder, "backups"), keep };
  const write = (names: string) =>
    writeFileSync(file, JSON.stringify({ backup: { ...backup, recipients: recipientsOf(names) } }));
  write("A");
  writeFileSync(identities, Array.from(keys.values(), ({ text }) => text).join("\n"), { mode: 0o600 });
  const flags = [`--apply-file=${file}`, "--bcrypt-cost=4"];
  cluster = await startCluster({ firstStart: () => first, size: 1, kind: "keelson", flags });
  const member = cluster.members[0]!;
  const api = new RestoreClient(member.clientUrl);
  const restartWith = async (names: string, options = {}) => {
    await member.stop();
    write(names);
    await member.start(options);
    return (await api.ok("GET", "/backups/schedule"))["recipients"];
  };
  const recoverWith = async (names: string, ...point: string[]) => {
    await member.stop();
    rmSync(member.dataDir, { recursive: true });
    const source = [`--restore-from=${backup.to}`, `--restore-identity-file=${identities}`];
    return restartWith(names, { begin: ["--name", member.name, ...source, ...point] });
  };
  await api.run("/backups");
  return { api, member, backup, restartWith, recoverWith };
}

test.each(["no further backup", "retention", "a change of destination", "a recovery"])(
  "a recipient that only the backups of 0.5.0 have named stays replaced after %s",
  async (event) => {
    const released = { executable: ensureReleased("0.5.0") };
    const { api, member, backup, restartWith, recoverWith } = await startWithFile(released, "10");
    expect(await restartWith("B", released)).toEqual(recipientsOf("B"));
    await api.run("/backups");
    backup.keep = "1";
    if (event === "a change of destination") backup.to += "-other";
    expect(await restartWith("B")).toEqual(recipientsOf("B"));
    if (event !== "no further backup") await api.run("/backups");
    await until("the leader has read the manifests", () => hasReplaced(member.dataDir));
    expect(await (event === "a recovery" ? recoverWith : restartWith)("A")).toEqual(recipientsOf("B"));
    expect(await restartWith("C")).toEqual(recipientsOf("C"));
  },
);

test("a recovery to an earlier point knows the recipients that were replaced later, even without their backups", async () => {
  const { api, backup, restartWith, recoverWith } = await startWithFile({}, "1");
  const [early] = (await api.ok<BackupStatusJson>("GET", "/backups/status")).destinations;
  cpSync(backup.to, `${backup.to}-early`, { recursive: true });
  for (const names of ["B", "C"]) {
    expect(await restartWith(names)).toEqual(recipientsOf(names));
    await api.run("/backups");
  }
  cpSync(`${backup.to}-early`, backup.to, { recursive: true });
  await recoverWith("B", `--restore-backup=${early!.newest!.name}`);
  await api.run("/backups");
  expect(await api.ok("GET", "/backups/schedule")).toMatchObject({ recipients: recipientsOf("C") });
  expect(await restartWith("BC")).toEqual(recipientsOf("C"));
  expect(await restartWith("D")).toEqual(recipientsOf("D"));
});

test("recipients that a recovery replaces at once count as replaced", async () => {
  const { api, restartWith, recoverWith } = await startWithFile({}, "10");
  const [early] = (await api.ok<BackupStatusJson>("GET", "/backups/status")).destinations;
  await restartWith("B");
  await api.run("/backups");
  expect(await recoverWith("C", `--restore-backup=${early!.newest!.name}`)).toEqual(recipientsOf("C"));
  expect(await restartWith("B")).toEqual(recipientsOf("C"));
});
