/** Which backup recipients are in effect after a sequence of setup files. */
import { afterEach, expect, test } from "bun:test";
import { cpSync, rmSync } from "node:fs";
import type { BackupStatusJson } from "../../src/rest/operations/backups";
import { type FolderCluster, portablePath } from "../fixtures/folder-cluster";
import {
  changedByCommand,
  changedByFile,
  type Identities,
  RecipientsMember,
  unpackRecipients,
} from "../fixtures/scenarios/recipients";
import { until } from "../tools/until";

let cluster: FolderCluster;
afterEach(() => cluster[Symbol.asyncDispose]());

/** `data` names a data directory: either one that 0.5.0 wrote, or a new one. */
function memberOn(data: string): RecipientsMember {
  cluster = unpackRecipients();
  return new RecipientsMember(cluster, data, JSON.parse(cluster.read("identities.json")) as Identities);
}

/**
 * Waits until the setup file is in effect. On the first start with data from 0.5.0, the feature level must rise first.
 */
const untilInEffect = ({ url }: { readonly url: string }): Promise<void> =>
  until("the file is in effect", async () =>
    /setup file is applied|differs from the setup file/.test(
      await (await fetch(`${url}/api/v1/overview`)).text(),
    ),
  );

// A step is "listed=in effect", where "-" omits the field. Each step also has its own destination, except "same".
// After a command has changed the recipients, a setup file can replace them only once a file has listed the new ones.
test.each([
  ["0.5.0", "A", "B", "same=B C=B B=B C=C"],
  ["0.5.0", "A", "B", "same=B -=B A=B"],
  ["0.5.0", "A", "B", "same=B B=B A=B AC=B B=B BC=BC"],
  ["0.5.0", "", "B", "same=B B=B =B"],
  ["0.5.0", "A", "A", "same=A C=C A=C =C C=C"],
  ["this release", "A", "", "A= = C=C"],
  ["this release", "A", "B", "AC=B B=B A=B"],
  ["this release", "A", "AB", "A=AB ABC=AB AB=AB ABC=ABC A=A"],
])("under %s, the file lists '%s' and a command sets '%s', then: %s", async (release, first, set, steps) => {
  const member = memberOn(release === "0.5.0" ? changedByCommand(first, set) : "new");
  if (release === "0.5.0") member.writeFile(first);
  else {
    member.backup.to = "new-backups";
    await member.changeByCommand(first, set);
  }
  for (const [at, step] of steps.split(" ").entries()) {
    const [listed = "", expected = ""] = step.split("=");
    if (listed !== "same") {
      member.backup.to = `backups-${at + 1}`;
      member.writeFile(listed);
    }
    const { server, api } = await member.start();
    await untilInEffect(server);
    const found = await api.ok<{ to: string[]; recipients?: string[] }>("GET", "/backups/schedule");
    expect(found.to).toEqual([portablePath(member.backup.to)]);
    expect(found.recipients?.toSorted() ?? [], step).toEqual(member.recipientsOf(expected).toSorted());
    await server.stop();
  }
});

/** No API exposes the replaced recipients, so this searches the Raft log and the database. */
const hasReplaced = (dataDir: string): boolean =>
  Bun.spawnSync(["grep", "-rq", '"replacedRecipients":.[0-9]', dataDir]).success;

/**
 * Controls a single member that is restarted with different setup files. `inEffect`, `restartWith` and `recoverWith`
 * resolve with the names of the recipients in effect.
 */
function restartable(data: string, to: string, keep: string) {
  const member = memberOn(data);
  const backup = Object.assign(member.backup, { to, keep });
  const identities = Object.entries(member.identities);
  cluster.write("identities", identities.map(([, { text }]) => text).join("\n"));
  let running: Awaited<ReturnType<RecipientsMember["start"]>> | undefined;
  const inEffect = async () => {
    const { recipients } = await running!.api.ok<{ recipients: string[] }>("GET", "/backups/schedule");
    return recipients.map((one) => identities.find(([, { recipient }]) => recipient === one)![0]).join("");
  };
  const restartWith = async (names: string, ...flags: string[]) => {
    await running?.server.stop();
    member.writeFile(names);
    running = await member.start(...flags);
    await untilInEffect(running.server);
    return inEffect();
  };
  const recoverWith = async (names: string, ...point: string[]) => {
    await running?.server.stop();
    rmSync(cluster.path(data), { recursive: true });
    const source = [`--restore-from=${portablePath(backup.to)}`, "--restore-identity-file=identities"];
    return restartWith(names, ...source, ...point);
  };
  /** Resolves with the name of the backup. */
  const backUp = async () => {
    await running!.api.run("/backups");
    const { destinations } = await running!.api.ok<BackupStatusJson>("GET", "/backups/status");
    return destinations[0]!.newest!.name;
  };
  return { backup, inEffect, restartWith, recoverWith, backUp };
}

test.each(["no further backup", "retention", "a change of destination", "a recovery"])(
  "a recipient that only the backups of 0.5.0 have named stays replaced after %s",
  async (event) => {
    const { backup, restartWith, recoverWith, backUp } = restartable(changedByFile, "backups", "1");
    expect(hasReplaced(cluster.path(changedByFile))).toBe(false);
    if (event === "a change of destination") backup.to += "-other";
    expect(await restartWith("B")).toBe("B");
    if (event !== "no further backup") await backUp();
    await until("the leader has read the manifests", () => hasReplaced(cluster.path(changedByFile)));
    expect(await (event === "a recovery" ? recoverWith : restartWith)("A")).toBe("B");
    expect(await restartWith("C")).toBe("C");
  },
);

test("a recovery to an earlier point knows the recipients that were replaced later, even without their backups", async () => {
  const { backup, inEffect, restartWith, recoverWith, backUp } = restartable("new", "new-backups", "1");
  await restartWith("A");
  const early = await backUp();
  cpSync(cluster.path(backup.to), cluster.path("early"), { recursive: true });
  for (const names of ["B", "C"]) {
    expect(await restartWith(names)).toBe(names);
    await backUp();
  }
  cpSync(cluster.path("early"), cluster.path(backup.to), { recursive: true });
  await recoverWith("B", `--restore-backup=${early}`);
  await backUp();
  expect(await inEffect()).toBe("C");
  expect(await restartWith("BC")).toBe("C");
  // The recipient C came from the recovery, not from a file, so a file must list C before another file can replace it.
  expect(await restartWith("C")).toBe("C");
  expect(await restartWith("D")).toBe("D");
});

test("recipients that a recovery replaces at once count as replaced", async () => {
  const { restartWith, recoverWith, backUp } = restartable("new", "new-backups", "10");
  await restartWith("A");
  const early = await backUp();
  await restartWith("B");
  await backUp();
  expect(await recoverWith("C", `--restore-backup=${early}`)).toBe("C");
  expect(await restartWith("B")).toBe("C");
});
