/** Restores from snapshots, and previews that are out of date when the operator confirms them. */
import { join } from "node:path";
import type { SnapshotJson } from "../../../../src/rest/operations/maintenance";
import type { PreviewJson, PreviewKeysJson } from "../../../../src/rest/operations/restore";
import type { ClusterMember } from "../../../tools/cluster";
import { change, type Form, persist, succeeds, viaCommand, viaRest } from "../change";
import { checkEverywhere, checkKeys } from "../checks/effects";
import { pick } from "../draw";
import { clearScratch, newName, newPrefix, writeKeys } from "../scratch";
import type { Action, World } from "../world";
import { addUser, checkNoLogin, deleteUser } from "./access";
import { confirmRestores, continueFrom } from "./recoveries";
import { compactHistory } from "./space";

/** The newest comes first. One attempt. */
async function snapshotNames({ operator }: World, at: ClusterMember): Promise<string[]> {
  const { snapshots, silent } = await operator.call<{ snapshots: SnapshotJson[]; silent: string[] }>(
    "GET",
    "/snapshots",
    { at },
  );
  if (silent.length > 0) throw new Error(`${silent.join()} did not list their snapshots`);
  return snapshots.map(({ name }) => name);
}

async function deleteSnapshots(world: World): Promise<void> {
  const list = (at: ClusterMember) => snapshotNames(world, at);
  for (const name of await persist(world, "list the snapshots", list)) {
    const forms = [
      viaRest("DELETE", `/snapshots/${name}`),
      viaCommand(["snapshot", "delete", name, "--yes"]),
    ];
    await change(world, "delete a snapshot", forms, { done: /snapshot ("\S+" )?not found/i });
  }
  await checkEverywhere(world, "maintenance takes effect", "the stored snapshots", list, []);
}

/** Waits until the preview is open. Disposing of it closes it, unless its member has restarted and lost it. */
async function opened(
  world: World,
  { id, job }: PreviewJson,
  at: ClusterMember,
): Promise<PreviewJson & AsyncDisposable> {
  const { operator } = world;
  await operator.finish(job, at);
  await world.plainData.checkMember(at);
  return {
    ...(await operator.call<PreviewJson>("GET", `/previews/${id}`, { at })),
    [Symbol.asyncDispose]: () => operator.call<void>("DELETE", `/previews/${id}`, { at }).catch(() => {}),
  };
}

/** Opens a new snapshot that has all acknowledged writes. */
async function previewPresent(world: World, at: ClusterMember): Promise<PreviewJson & AsyncDisposable> {
  await world.epoch.write(at);
  await change(world, "take a snapshot", [viaRest("POST", "/snapshots"), viaCommand(["snapshot", "take"])], {
    at,
  });
  const [snapshot] = await snapshotNames(world, at);
  return opened(world, await world.operator.call("POST", "/previews", { at, body: { snapshot } }), at);
}

/** A user is deleted between the preview of a restore with users and its confirmation. */
export const confirmStalePreview: Action = {
  async run(world) {
    const { operator, journal } = world;
    const { user, job, member } = await persist(world, "confirm a stale preview", async (at) => {
      const user = await addUser(world);
      await using preview = await previewPresent(world, at);
      await deleteUser(world, user);
      const body = { withUsers: true, fingerprint: preview.fingerprint };
      const restore = operator.call<{ id: string }>("POST", `/previews/${preview.id}/restore`, { at, body });
      const job = (await succeeds(restore, /preview the restore again/)) ? (await restore).id : undefined;
      return { user, job, member: at };
    });
    journal.check("mistake has no effect", job === undefined ? [] : ["a stale fingerprint was accepted"]);
    if (job !== undefined) await operator.finish(job, member);
    await checkNoLogin(world, user);
    if (job !== undefined) throw new Error("the history cannot continue after an unwanted restore");
    await deleteSnapshots(world);
  },
};

/** Keys are deleted after the preview, and a compaction removes their tombstones before the confirmation. */
export const restoreKeysAfterCompaction: Action = {
  async run(world) {
    const { operator, journal } = world;
    const restored = await persist(world, "restore keys after a compaction", async (at) => {
      const prefix = newPrefix();
      const names = ["changed", "lost", "deleted-later", "changed-and-deleted-later", "changed-later"];
      await writeKeys(world, prefix, Object.fromEntries(names.map((name) => [name, "good"])));
      await using preview = await previewPresent(world, at);
      await writeKeys(world, prefix, { changed: "bad", "changed-and-deleted-later": "bad" }, ["lost"]);
      // The comparison is with the member's own state.
      await world.epoch.write(at);
      const { revision } = await operator.call<PreviewKeysJson>(
        "GET",
        `/previews/${preview.id}/keys?prefix=${prefix}`,
        { at },
      );
      await writeKeys(world, prefix, { "changed-later": "wanted" }, [
        "deleted-later",
        "changed-and-deleted-later",
      ]);
      await compactHistory(world);
      // The tombstones are removed in the background.
      await journal.linger(1_000);
      await operator.call("POST", `/previews/${preview.id}/keep`, { at, body: { name: "copy" } });
      await operator.runJob(`/previews/${preview.id}/copy`, { at, body: { prefix, revision } });
      return prefix;
    });
    await checkKeys(world, "a restore across a compaction", restored, {
      changed: "good",
      lost: "good",
      "changed-later": "wanted",
    });
    await deleteSnapshots(world);
    await clearScratch(world);
  },
};

function viaUploadedPreview(file: Blob): Form {
  return async (world, at) => {
    const { operator } = world;
    await using preview = await opened(
      world,
      await operator.call("POST", "/preview-uploads", { at, body: file }),
      at,
    );
    const body = { withUsers: false, fingerprint: preview.fingerprint };
    await operator.runJob(`/previews/${preview.id}/restore`, { at, body });
  };
}

/** Replaces the keys with those of a saved file. The users stay as they are. */
export const restoreFile: Action = {
  isCalm: true,
  async run(world) {
    const { epoch, members, rng } = world;
    const [at, path] = [pick(rng, members.serving), join(world.directory, `${newName("snapshot")}.db`)];
    const user = await addUser(world);
    const oldest = epoch.recorder.revision;
    await epoch.write(at);
    await change(world, "save a snapshot", [viaCommand(["snapshot", "save", path])], { at });
    await epoch.write(at);
    const newest = epoch.recorder.revision;
    await deleteUser(world, user);
    await world.closeEpoch();
    await change(world, "restore a file", [
      viaRest("POST", "/restores", Bun.file(path), { timeoutMs: 60_000 }),
      viaUploadedPreview(Bun.file(path)),
      viaCommand(["restore", `--file=${path}`, "--yes"]),
    ]);
    await continueFrom(world, epoch.timeline(), oldest, newest);
    await checkNoLogin(world, user);
    await confirmRestores(world);
  },
};
