/** Defines how to open each live page, with as much state in its URL as the page supports. */
import type { Scene } from "./row";
import { scheduleBackups, takeSnapshot } from "./rows/backups";
import { endlessJob } from "./rows/store";

export interface View {
  /** The path and query, relative to /ui. */
  readonly at: string;
  /**
   * Changes the store. The open page must then contain `shows` if set, otherwise the string that this function
   * returns, otherwise the scene's name.
   */
  readonly change?: () => Promise<unknown>;
  readonly shows?: string | RegExp;
  /** Set if the page shows a job or a preview, which a restart discards. */
  readonly isInMemory?: true;
}

/** Maps the path of each page to a function that prepares the store and returns the view. */
export type Views = Readonly<Record<string, (scene: Scene) => View | Promise<View>>>;

const put =
  ({ world, name }: Scene, key: string, query = "") =>
  () =>
    world.do("PUT", `/kv/${key}${query}`, name);

const ownId = async ({ world }: Scene) => (await world.list("/members"))[0]!.id;

async function grantLease({ world }: Scene): Promise<string> {
  return (await world.api.ok<{ id: string }>("POST", "/leases", { ttl: 3_600 })).id;
}

/** Adds a learner that never starts, and returns its id. */
async function addLearner({ world, defer }: Scene): Promise<string> {
  const { peerUrl } = await world.cluster.newMember();
  await world.do("POST", "/members", { peerUrls: [peerUrl], learner: true });
  const { id } = (await world.list("/members")).find(({ learner }) => learner)!;
  defer(() => world.do("DELETE", `/members/${id}`));
  return id;
}

export const views: Views = {
  "/": (scene) => ({ at: "/", change: async () => (await addLearner(scene)).slice(0, 8) }),
  "/members": (scene) => ({ at: "/members", change: async () => (await addLearner(scene)).slice(0, 8) }),
  "/members/add": async ({ world, name }) => ({
    at: `/members/add?name=${name}&url=${(await world.cluster.newMember()).peerUrl}`,
  }),
  "/members/:id": async (scene) => ({ at: `/members/${await ownId(scene)}?range=1h` }),
  "/members/:id/replace": async (scene) => ({ at: `/members/${await addLearner(scene)}/replace?name=next` }),
  "/keys": (scene) => ({ at: "/keys?prefix=listed/", change: put(scene, `listed/${scene.name}`) }),
  "/key": async (scene) => {
    await scene.world.api.put({ shown: "old" });
    return { at: "/key?k=shown", change: put(scene, "shown") };
  },
  // The hidden element that notifies the key pages of changes.
  "/keys/stamp": (scene) => ({
    at: `/keys/stamp?prefix=${scene.name}`,
    change: put(scene, scene.name),
    shows: /[1-9]\d* 1/,
  }),
  "/watch": (scene) => ({
    at: "/watch?prefix=watched/&only=put",
    change: put(scene, `watched/${scene.name}`),
  }),
  "/leases": (scene) => ({
    at: "/leases?sort=granted&descending",
    change: () => grantLease(scene),
  }),
  "/leases/:id": async (scene) => {
    const id = await grantLease(scene);
    return { at: `/leases/${id}`, change: put(scene, scene.name, `?lease=${id}`) };
  },
  "/locks": ({ world, name }) => ({
    at: "/locks",
    change: () => world.do("POST", `/locks/${name}`, { ttl: 600 }),
  }),
  "/jobs/:id": async (scene) => ({ at: `/jobs/${await endlessJob(scene)}`, isInMemory: true }),
  "/rollbacks": ({ world, name }) => ({
    at: "/rollbacks",
    change: () => world.do("POST", "/rollbacks", { key: name, value: "risky", seconds: 600 }),
  }),
  "/moments": ({ world, name }) => ({
    at: "/moments",
    change: () => world.do("PUT", `/moments/${name}`, {}),
  }),
  "/space": (scene) => ({ at: "/space?prefix=large/", change: put(scene, `large/${scene.name}/a`) }),
  "/space/quotas": ({ world, name }) => ({
    at: "/space/quotas?filter=case",
    change: () => world.do("PUT", `/quotas?prefix=${name}`, { keys: 10 }),
  }),
  "/space/compact/gain": async (scene) => {
    await put(scene, scene.name)();
    const change = () => scene.world.api.run("/maintenance/compact");
    return { at: `/space/compact/gain?revision=${await scene.world.revision()}`, change, shows: /already/ };
  },
  "/snapshots": (scene) => ({ at: "/snapshots", change: () => takeSnapshot(scene), shows: /\d\s[KM]iB/ }),
  "/snapshots/:name": async (scene) => ({ at: `/snapshots/${await takeSnapshot(scene)}` }),
  "/backups": async (scene) => {
    await scheduleBackups(scene);
    return { at: "/backups" };
  },
  "/backups/verification": async (scene) => ({
    at: `/backups/verification?from=s3://silent/backups&job=${await endlessJob(scene)}`,
    isInMemory: true,
  }),
  "/restore/:id/progress": async ({ world, name, defer }) => {
    const search = { key: name, destination: "s3://silent/backups" };
    const { id } = await world.api.ok<{ id: string }>("POST", "/deletion-previews", search);
    defer(() => world.api.send("DELETE", `/previews/${id}`));
    return { at: `/restore/${id}/progress`, isInMemory: true };
  },
  "/activity": () => ({ at: "/activity?sort=requests&ascending" }),
  "/metrics": () => ({ at: "/metrics?range=1h" }),
};

export const managedViews: Views = {
  "/members/progress": async ({ world, name, defer }) => {
    await world.do("PUT", `/managed/members/${name}`);
    defer(() => world.do("DELETE", `/managed/members/${name}`));
    return { at: `/members/progress?add=${name}` };
  },
};
