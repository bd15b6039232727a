/** Membership changes, with and without managed mode. */
import type { ClusterMember } from "../../../tools/cluster";
import { untilAnswered } from "../../../tools/until";
import { added, lacks, type Rows, type Scene } from "../row";

/** Creates a member that has not joined the cluster yet, and removes it after the test. */
async function newMember({ world, defer }: Scene): Promise<ClusterMember> {
  const member = await world.cluster.newMember();
  const founders = new Set(world.cluster.founders.map(({ name }) => name));
  defer(async () => {
    await untilAnswered("only the founders remain", async () => {
      const extra = (await world.list("/members")).find(({ name }) => !founders.has(name));
      if (extra !== undefined) await world.do("DELETE", `/members/${extra.id}`);
      return extra === undefined;
    });
    await member.kill();
  });
  return member;
}

/** Adds and starts a learner, and waits until it has caught up. */
async function addLearner(scene: Scene): Promise<{ path: string; name: string }> {
  const [{ world }, member] = [scene, await newMember(scene)];
  await world.do("POST", "/members", { peerUrls: [member.peerUrl], learner: true });
  const path = `/members/${(await world.list("/members")).find(({ learner }) => learner)!.id}`;
  await member.start({ begin: member.clusterFlags("existing", [...world.cluster.founders, member]) }, 90_000);
  await untilAnswered("the learner has caught up", async () => {
    const { refusal } = await world.api.ok("POST", `${path}/promote?dryRun=true`);
    return refusal === undefined && (await world.has("/members", `"${member.name}"`));
  });
  return { path, name: member.name };
}

export const memberRows: Rows = {
  "/members/add": async (scene) => {
    const [{ world, name }, { peerUrl }] = [scene, await newMember(scene)];
    return {
      at: "/members/add",
      via: [{ action: "GET /members/add", fields: { url: peerUrl, name } }],
      runs: await added(world, "/members"),
      vanish: () => world.do("POST", "/members", { peerUrls: [peerUrl], learner: true }),
    };
  },
  "/members/:id/promote": async (scene) => {
    const [{ world }, { path }] = [scene, await addLearner(scene)];
    const runs = lacks(world, "/members", '"learner":true');
    return { at: `${path}/promote`, runs, vanish: () => world.do("DELETE", path) };
  },
  "/members/:id/remove": async (scene) => {
    const { path, name } = await addLearner(scene);
    const runs = lacks(scene.world, "/members", `"${name}"`);
    return { at: `${path}/remove`, fields: { confirm: name }, bad: { confirm: "m1" }, runs };
  },
  "/members/:id/replace": async (scene) => {
    const { path, name } = await addLearner(scene);
    const { peerUrl: peer, clientUrl: client } = await newMember(scene);
    const runs = lacks(scene.world, "/members", `"${name}"`);
    return {
      at: `${path}/replace`,
      fields: { name: scene.name, peer, client, confirm: name },
      bad: { peer: "nonsense" },
      runs,
    };
  },
  "/members/:id/lead": async ({ world }) => {
    const [second, third] = await Promise.all(
      ["m2", "m3"].map(async (name) => (await world.list("/members")).find((one) => one.name === name)!.id),
    );
    // Make m2 the leader, so that restarting the member that serves the console does not change the leader.
    await untilAnswered("m2 leads", async () => (await world.api.send("POST", `/members/${second}/lead`)).ok);
    const runs = async () => (await world.list("/members")).some(({ id, leader }) => id === third && leader);
    return { at: `/members/${third}/lead`, runs, obstruct: () => world.cluster.members[2]!.stop() };
  },
};

/**
 * Returns a function that reports whether the cluster expects the scene's member. Cancels the addition of that member
 * after the test.
 */
function expects({ world, name, defer }: Scene): () => Promise<boolean> {
  defer(() => world.api.send("DELETE", `/managed/members/${name}`));
  return async () => (await world.list("/managed", "expected")).some((one) => one.name === name);
}

function pauses({ world, defer }: Scene): () => Promise<boolean> {
  defer(() => world.do("POST", "/managed/resume"));
  return async () => (await world.api.ok("GET", "/managed"))["paused"] === true;
}

export const managedRows: Rows = {
  "/members/add in managed mode": (scene) => ({
    at: "/members/add",
    via: [{ action: "GET /members/add", fields: { name: scene.name } }],
    runs: expects(scene),
  }),
  "/members/:id/replace in managed mode": async (scene) => {
    const { id } = (await scene.world.list("/members")).find(({ name }) => name === "m3")!;
    return {
      at: `/members/${id}/replace`,
      via: [{ action: "GET /members/:id/replace", fields: { name: scene.name } }],
      fields: { confirm: "m3" },
      bad: { confirm: "m1" },
      runs: expects(scene),
    };
  },
  "/members/cancel": async (scene) => {
    const [{ world, name }, isExpected] = [scene, expects(scene)];
    await world.do("PUT", `/managed/members/${name}`);
    const vanish = () => world.do("DELETE", `/managed/members/${name}`);
    return { at: `/members/cancel?name=${name}`, runs: async () => !(await isExpected()), vanish };
  },
  "/members/scale": ({ world, defer }) => {
    defer(() => world.do("PUT", "/managed/size", { size: 3 }));
    const via = [{ action: "GET /members/scale", fields: { size: "5" } }];
    return {
      at: "/members/scale",
      via,
      runs: async () => (await world.api.ok("GET", "/managed"))["size"] === 5,
    };
  },
  "/members/pause": (scene) => ({ at: "/members/pause", runs: pauses(scene) }),
  "/members/resume": async (scene) => {
    const isPaused = pauses(scene);
    await scene.world.do("POST", "/managed/pause");
    return { at: "/members/resume", runs: async () => !(await isPaused()) };
  },
};
