/** Kubernetes objects with owners and claims are lost, and return through every interface that writes many keys. */
import { objectJson, type ObjectFields } from "../../../../src/service/undelete/test-support";
import type { ClusterMember } from "../../../tools/cluster";
import { change, persist, viaRest } from "../change";
import type { Keys } from "../checks/effects";
import { replayObjects } from "../checks/objects";
import { Controllers } from "../controllers";
import { objectsPrefix } from "../epoch";
import { newName, sendKeys } from "../scratch";
import type { Action, World } from "../world";
import { type Sources, type Writer, writers } from "./object-writers";

/** Only the default UIDs have this prefix, so an object has the same value under any other. */
const anyPrefix = "/any/";
const object = (path: string, fields?: ObjectFields): Keys => ({
  [path]: objectJson(anyPrefix + path, fields),
});
const claim = (name: string, uid = name): Keys =>
  object(`persistentvolumeclaims/shop/${name}`, { uid, spec: { volumeName: name } });
const volume = (name: string): Keys =>
  object(`persistentvolumes/${name}`, {
    spec: { persistentVolumeReclaimPolicy: "Delete", claimRef: { namespace: "shop", name, uid: name } },
  });

/** In the order of the keys, the last dependent would come first. */
const application = (name: string): Keys => ({
  ...object(`deployments/shop/${name}`),
  ...object(`replicasets/shop/${name}`, { owner: `${anyPrefix}deployments/shop/${name}` }),
  ...object(`configmaps/shop/${name}`, { owner: `${anyPrefix}replicasets/shop/${name}` }),
});

const unchanged = { ...object("namespaces/shop"), ...volume("rebound") };
const lost = {
  ...application("web"),
  ...application("api"),
  ...object("secrets/shop/password"),
  ...claim("data"),
  ...volume("data"),
};
/** These are lost too, but writing them would get a volume erased. */
const unsafe = { ...volume("unclaimed"), ...claim("rebound", "earlier") };
const earlier = { ...unchanged, ...lost, ...unsafe };
const newer = { ...claim("newer"), ...volume("newer") };

interface Run extends Sources {
  readonly kind: string;
  readonly title: string;
  /** The last revision before the writer started. */
  start?: number;
  /** Set if the writer has finished. */
  reported?: number;
  controllers?: Controllers;
}

/** One attempt. A failed one leaves its prefix alone, so that what it has written is checked too. */
async function loseAndWrite(
  world: World,
  at: ClusterMember,
  run: Run,
  writer: Writer,
  hasControllers: boolean,
) {
  const { prefix, moment, copy } = run;
  const controllers = hasControllers ? new Controllers(world, prefix) : undefined;
  await sendKeys(world, at, copy, earlier);
  await sendKeys(world, at, prefix, { ...earlier, ...controllers?.keys() });
  if (controllers !== undefined) (run.controllers = controllers).start();
  if (run.kind === "restore")
    await world.operator.call("PUT", `/moments/${moment}`, { at, body: { prefix } });
  await sendKeys(world, at, prefix, {}, Object.keys({ ...lost, ...unsafe }));
  run.start = await sendKeys(world, at, prefix, { ...claim("rebound"), ...newer });
  world.journal.note(`${run.title} writes to ${prefix} at ${at.name}`);
  run.reported = await writer(world, at, run);
}

function check(
  { epoch, journal }: World,
  { kind, title, prefix, copy, start = Infinity, reported }: Run,
): void {
  const { log } = epoch.auditor;
  const [target, source] = [replayObjects(log, prefix, start), replayObjects(log, copy, start)];
  const named = (problems: string[]) =>
    problems.slice(0, 3).map((text) => `${title} into ${prefix}: ${text}`);
  journal.check("objects are written safely", named([...target.problems, ...source.problems]), target.count);
  if (reported === undefined) return;
  const expected: Keys = { ...unchanged, ...lost, ...claim("rebound"), ...(kind !== "restore" && newer) };
  const wrong = Object.keys({ ...earlier, ...newer }).filter(
    (path) => target.state.get(path) !== expected[path],
  );
  journal.check(
    "written objects are as reported",
    named([
      ...(reported === target.count ? [] : [`it reported ${reported} keys, but changed ${target.count}`]),
      ...(wrong.length === 0 ? [] : [`these are wrong: ${wrong.join()}`]),
      ...Object.keys(unsafe).flatMap((path) => (source.state.has(path) ? [] : `the source has lost ${path}`)),
    ]),
  );
}

export const writeObjects: Action = {
  async run(world) {
    const { operator, journal, epoch } = world;
    const runs: Run[] = [];
    // A compacted deletion is lost if it precedes the first backup.
    await world.schedule.archived();
    // The kinds run side by side, because each run waits for its Leases.
    const kinds = Object.entries(writers).map(async ([kind, interfaces]) => {
      for (const [index, [name, writer]] of Object.entries(interfaces).entries()) {
        const title = `${kind} (${name})`;
        await persist(world, title, (at) => {
          const moment = newName("objects");
          const [prefix, copy] = [`${objectsPrefix}${moment}/`, `${objectsPrefix}copy-of-${moment}/`];
          const run = { kind, title, prefix, moment, copy, keys: earlier };
          runs.push(run);
          // In every fourth seed, an interface writes to a prefix without a control plane.
          return loseAndWrite(world, at, run, writer, (world.seed + index) % 4 !== 0);
        });
      }
    });
    await Promise.all(kinds);
    await Promise.all(runs.flatMap(({ controllers }) => controllers?.stopOnceLeading() ?? []));
    await epoch.write(operator.anyMember());
    const { revision } = epoch.recorder;
    await journal.until("the watches have delivered the objects", () => epoch.auditor.through >= revision);
    for (const run of runs) {
      check(world, run);
      if (run.kind === "restore") await operator.remove(`/moments/${run.moment}`);
    }
    await change(world, "delete the objects", [viaRest("DELETE", `/keys?prefix=${objectsPrefix}`)]);
  },
};
