/** The cluster's name, protected prefixes, moments, quotas, space and jobs. */
import { RestoreClient } from "../../../tools/restores";
import { added, commandRow, isCanceled, lacks, type Rows, type Scene } from "../row";
import { basicAuth, operator } from "../world";

const label: Rows[string] = ({ world, name }) => ({
  at: "/label",
  fields: { name },
  bad: { name: name.repeat(40) },
  runs: () => world.has("/label", name),
});

const quota: Rows[string] = ({ world, name }) => ({
  at: "/space/quota",
  fields: { name, keys: "10" },
  bad: { keys: "many" },
  runs: () => world.has("/quotas", name),
});

/** Deletes the moment after the test, because a cluster allows only a few. */
function momentPath({ world, name, defer }: Scene): string {
  defer(() => world.api.send("DELETE", `/moments/${name}`));
  return `/moments/${name}`;
}

/** Starts a job that runs until the test ends, and returns its id. */
export async function endlessJob({ world }: Scene): Promise<string> {
  const path = `/backups/verify?destination=s3://silent/checked-${world.newName()}`;
  // A user's first job is always admitted, regardless of how many jobs other users have started.
  const api = new RestoreClient(world.api.url, basicAuth(operator.user, operator.token));
  return (await api.ok<{ id: string }>("POST", path)).id;
}

/** Starts the maximum number of jobs that a member runs concurrently. */
export const occupyJobs = (scene: Scene) => async () => {
  for (let count = 0; count < 4; count++) await endlessJob(scene);
};

export const storeRows: Rows = {
  "/label": label,
  "/label/command": commandRow(label),
  "/label/remove": async ({ world, name }) => {
    await world.do("PUT", "/label", { name });
    return { at: "/label", runs: lacks(world, "/label", name) };
  },
  "/protected/add": ({ world, name }) => ({
    at: "/protected",
    fields: { prefix: `${name}/` },
    bad: { prefix: name.repeat(2_000) },
    runs: () => world.has("/protected", `"${name}/"`),
  }),
  "/protected/remove": async ({ world, name }) => {
    await world.do("PUT", `/protected/${name}`);
    return {
      at: "/protected",
      button: `tr:has-text("${name}") button`,
      runs: lacks(world, "/protected", name),
    };
  },
  "/moments/name": (scene) => {
    const { world, name } = scene;
    momentPath(scene);
    return {
      at: "/moments",
      fields: { name },
      bad: { until: "some day" },
      runs: () => world.has("/moments", name),
    };
  },
  "/moment/delete": async (scene) => {
    const [{ world, name }, moment] = [scene, momentPath(scene)];
    await world.do("PUT", moment, {});
    return {
      at: `/moment/delete?name=${name}`,
      runs: lacks(world, "/moments", name),
      vanish: () => world.do("DELETE", moment),
    };
  },
  "/moment/until": async (scene) => {
    const { world, name } = scene;
    const { until } = await world.api.ok<{ until: string }>("PUT", momentPath(scene), {});
    return {
      at: `/moment?name=${name}`,
      fields: { until: "2h" },
      bad: { until: "some day" },
      runs: lacks(world, "/moments", until),
    };
  },
  "/space/quota/set": quota,
  "/space/quota/set/command": commandRow(quota),
  "/space/quota/remove": async ({ world, name }) => {
    await world.do("PUT", `/quotas?prefix=${name}`, { keys: 10 });
    return { at: `/space/quota?prefix=${name}`, runs: lacks(world, "/quotas", name) };
  },
  "/space/compact": async ({ world, name }) => {
    await world.api.put({ [name]: "1" });
    const revision = await world.revision();
    const runs = () => world.has("/status", `"compactedRevision":"${revision}"`);
    return {
      at: `/space/compact?to=${revision}`,
      button: "[name=revision]",
      runs,
      vanish: () => world.api.run("/maintenance/compact"),
    };
  },
  "/space/defragment": async (scene) => ({
    at: "/space/defragment",
    runs: await added(scene.world, "/jobs", "defragment"),
    shows: '#live-progress:has-text("Defragment")',
    obstruct: occupyJobs(scene),
  }),
  "/jobs/:id/cancel": async (scene) => {
    const job = await endlessJob(scene);
    return { at: `/jobs/${job}`, runs: isCanceled(scene.world, job) };
  },
};
