/** Keys, leases, transactions and rollbacks. */
import type { Step } from "../forms";
import { added, fillQuota, lacks, type Plan, type Rows, type Scene, versionOf } from "../row";
import { occupyJobs } from "./store";

/** Writes the key NAME/a. Returns the key and a function that counts later writes to it. */
async function putKey({ world, name }: Scene) {
  const key = `${name}/a`;
  await world.api.put({ [key]: "old" });
  return { key, runs: async () => (await versionOf(world, key)) - 1 };
}

const leadsTo = (action: string): string => `main form[action="/ui${action}"]`;
const edit: Step = { action: "/key/preview", fields: { value: "a longer value" } };

const txn = (key: string): Step => ({
  action: "/txn",
  fields: { "success-0-key": key, "success-0-value": "new" },
  button: ":not([name])",
});

const copyRow =
  (verb: string): Rows[string] =>
  async (scene) => {
    const { name } = scene;
    await putKey(scene);
    const [fields, bad] = [{ to: `copy-${name}/` }, { to: `${name}/` }];
    return { at: `/keys/${verb}?prefix=${name}/`, fields, bad, shows: leadsTo("/keys/write") };
  };

async function revokeRow({ world }: Scene): Promise<Plan> {
  const { id } = await world.api.ok<{ id: string }>("POST", "/leases", { ttl: 3_600 });
  const obstruct = () => world.do("PUT", `/kv/attached?lease=${id}`, "1");
  return { at: `/leases/${id}/revoke`, runs: lacks(world, `/leases/${id}`), obstruct };
}

export const keyRows: Rows = {
  "/key/preview": async (scene) => {
    const { key } = await putKey(scene);
    return {
      at: "/key/new",
      fields: { key: `new-${key}`, value: "new" },
      bad: { key },
      shows: leadsTo("/key/save"),
    };
  },
  "/key/revise": async (scene) => ({
    at: `/key/edit?k=${(await putKey(scene)).key}`,
    via: [edit],
    shows: 'textarea:has-text("a longer value")',
  }),
  "/key/save": async (scene) => {
    const { key, runs } = await putKey(scene);
    return { at: `/key/edit?k=${key}`, via: [edit], runs, obstruct: fillQuota(scene.world, scene.name) };
  },
  "/keys/delete": async (scene) => {
    const [{ world, name }, { key }] = [scene, await putKey(scene)];
    const obstruct = () => world.api.put({ [`${name}/b`]: "unseen" });
    return { at: `/keys/delete?prefix=${name}/`, runs: lacks(world, `/kv/${key}`), obstruct };
  },
  "/keys/import/preview": ({ name }) => ({
    at: "/keys/import",
    fields: { file: Buffer.from('{"a":"1"}'), prefix: `${name}/`, overwrite: true },
    bad: { file: Buffer.from('{"a":') },
    shows: leadsTo("/keys/write"),
  }),
  "/keys/copy/preview": copyRow("copy"),
  "/keys/rename/preview": copyRow("rename"),
  "/keys/undo": async (scene) => {
    const [{ world, name }, { key }] = [scene, await putKey(scene)];
    const from = await world.revision();
    await world.api.put({ [key]: "mistake" });
    const vanish = () => world.api.run("/maintenance/compact");
    return {
      at: `/keys/compare?prefix=${name}/&from=${from}`,
      button: "[value=all]",
      shows: leadsTo("/keys/write"),
      vanish,
    };
  },
  "/keys/write": async (scene) => {
    const { world, name } = scene;
    await putKey(scene);
    return {
      at: `/keys/copy?prefix=${name}/`,
      via: [{ action: "/keys/copy/preview", fields: { to: `copy-${name}/` } }],
      runs: () => versionOf(world, `copy-${name}/a`),
      shows: "#live-job",
      obstruct: occupyJobs(scene),
    };
  },
  "/txn": ({ name }) => ({
    ...txn(name),
    at: "/txn",
    bad: { "success-0-lease": "nonsense" },
    shows: leadsTo("/txn/run"),
  }),
  "/txn/run": ({ world, name }) => ({
    at: "/txn",
    via: [txn(name)],
    runs: () => versionOf(world, name),
    obstruct: fillQuota(world, name),
  }),
  "/leases/new": async ({ world }) => ({
    at: "/leases/new",
    fields: { ttl: "3600" },
    bad: { ttl: "soon" },
    runs: await added(world, "/leases"),
  }),
  "/leases/:id/revoke": revokeRow,
  "/rollbacks/end": async (scene) => {
    const [{ world }, { key, runs }] = [scene, await putKey(scene)];
    const { revision } = await world.api.ok<{ revision: string }>("POST", "/rollbacks", {
      key,
      value: "risky",
      seconds: 3_600,
    });
    const keep = () => world.api.send("POST", `/rollbacks/${revision}/keep`);
    scene.defer(keep);
    return {
      at: `/key?k=${key}`,
      button: "[name=roll-back]",
      runs: async () => (await runs()) - 1,
      vanish: keep,
    };
  },
};
