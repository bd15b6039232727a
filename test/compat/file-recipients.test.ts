/** Which backup recipients are in effect after a sequence of setup files. */
import { afterEach, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { type Cluster, startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";
import { RestoreClient } from "../tools/restores";
import { scratchDir } from "../tools/server";

let cluster: Cluster;
afterEach(() => cluster.kill());

const keys = new Map(["A", "B", "C"].map((name) => [name, generateIdentity().recipient]));
const recipientsOf = (names: string) => Array.from(names, (name) => keys.get(name)!);

// A step is "listed=in effect", where "-" omits the field. Each step also has its own destination, except "same".
test.each([
  ["0.5.0", "A", "B", "A=B C=C"],
  ["0.5.0", "A", "B", "-=B A=B"],
  ["0.5.0", "A", "B", "same=B B=B A=B AC=B BC=BC"],
  ["0.5.0", "", "B", "=B B=B =B"],
  ["0.5.0", "A", "A", "C=C A=C = C=C"],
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

test("a file from before the upgrade cannot set a replaced recipient that a backup has named", async () => {
  const folder = scratchDir("file-recipients");
  const file = join(folder, "setup.yaml");
  const write = (names: string, keep: string) => {
    const backup = {
      schedule: "@yearly",
      to: join(folder, "backups"),
      keep,
      recipients: recipientsOf(names),
    };
    writeFileSync(file, JSON.stringify({ backup }));
  };
  write("A", "10");
  const released = { executable: ensureReleased("0.5.0") };
  const flags = [`--apply-file=${file}`, "--bcrypt-cost=4"];
  cluster = await startCluster({ firstStart: () => released, size: 1, kind: "keelson", flags });
  const member = cluster.members[0]!;
  const api = new RestoreClient(member.clientUrl);
  const restartWith = async (names: string, keep: string, options = {}) => {
    await api.run("/backups");
    await member.stop();
    write(names, keep);
    await member.start(options);
    return (await api.ok("GET", "/backups/schedule"))["recipients"];
  };
  expect(await restartWith("B", "10", released)).toEqual(recipientsOf("B"));
  expect(await restartWith("B", "1")).toEqual(recipientsOf("B"));
  // After this backup, retention deletes those that were encrypted to recipient A.
  await api.run("/backups");
  expect(await restartWith("A", "1")).toEqual(recipientsOf("B"));
  expect(await restartWith("C", "1")).toEqual(recipientsOf("C"));
});
