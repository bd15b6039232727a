/** Users, roles and authentication. */
import { passwordOf } from "../../../tools/users";
import { commandRow, lacks, type Rows, type Scene } from "../row";
import { basicAuth } from "../world";

const password = { password: "a-new-password", repeated: "a-new-password" };

/** Adds a role and a user, both with the scene's name. */
async function addUser({ world, name }: Scene, roles: readonly string[] = []): Promise<string> {
  await world.do("POST", "/roles", { name });
  await world.do("POST", "/users", { name, password: passwordOf(name), roles });
  return `/users/${name}`;
}

const forms: Rows = {
  "/users/add": ({ world, name }) => ({
    at: "/users/add",
    fields: { name, ...password },
    bad: { repeated: "another" },
    runs: () => world.has(`/users/${name}`),
  }),
  "/user/grant": async (scene) => {
    const [{ world, name }, user] = [scene, await addUser(scene)];
    const [runs, vanish] = [() => world.has(user, `["${name}"]`), () => world.do("DELETE", user)];
    return { at: `/user?name=${name}`, fields: { role: name }, runs, vanish };
  },
  "/roles": ({ world, name }) => ({
    at: "/roles",
    fields: { name },
    bad: { name: "root" },
    runs: () => world.has(`/roles/${name}`),
  }),
  "/role/grant": async (scene) => {
    const { world, name } = scene;
    await addUser(scene);
    const [fields, bad] = [{ key: `${name}/` }, { scope: "range", end: "a" }];
    return { at: `/role?name=${name}`, fields, bad, runs: () => world.has(`/roles/${name}`, `${name}/`) };
  },
};

export const accessRows: Rows = {
  ...forms,
  ...Object.fromEntries(Object.entries(forms).map(([path, row]) => [`${path}/command`, commandRow(row)])),
  "/user/revoke": async (scene) => {
    const [{ world, name }, user] = [scene, await addUser(scene, [scene.name])];
    const vanish = () => world.do("DELETE", `${user}/roles/${name}`);
    return { at: `/user?name=${name}`, runs: lacks(world, user, `["${name}"]`), vanish };
  },
  "/user/password": async (scene) => {
    const { world, name } = scene;
    await addUser(scene);
    const headers = basicAuth(name, password.password);
    const runs = async () => (await fetch(`${world.api.url}/api/v1/auth`, { headers })).ok;
    return { at: `/user?name=${name}`, fields: password, bad: { repeated: "another" }, runs };
  },
  "/user/delete": async (scene) => {
    const [{ world, name }, user] = [scene, await addUser(scene)];
    return {
      at: `/user/delete?name=${name}`,
      runs: lacks(world, user),
      vanish: () => world.do("DELETE", user),
    };
  },
  "/user/revoke-credentials": async (scene) => {
    const [{ world, name }, user] = [scene, await addUser(scene)];
    const runs = async () => JSON.stringify(await world.list("/users", "revocations")).includes(name);
    return { at: `/user/revoke-credentials?name=${name}`, runs, vanish: () => world.do("DELETE", user) };
  },
  "/role/revoke": async (scene) => {
    const { world, name } = scene;
    await addUser(scene);
    await world.do("POST", `/roles/${name}/permissions`, { access: "read", prefix: `${name}/` });
    const vanish = () => world.do("DELETE", `/roles/${name}/permissions?prefix=${name}/`);
    return { at: `/role?name=${name}`, runs: lacks(world, `/roles/${name}`, `${name}/`), vanish };
  },
  "/role/delete": async (scene) => {
    const [{ world, name }, role] = [scene, `/roles/${scene.name}`];
    await addUser(scene);
    return {
      at: `/role/delete?name=${name}`,
      runs: lacks(world, role),
      vanish: () => world.do("DELETE", role),
    };
  },
  "/users/enable": async ({ world, defer }) => {
    await world.do("POST", "/auth/disable");
    defer(() => world.do("POST", "/auth/enable"));
    // The action signs in as root. Other tests do not end root's sessions, so end them here by setting the password.
    const user = "root";
    defer(() => world.do("PUT", `/users/${user}/password`, { password: passwordOf(user) }));
    const fields = { password: passwordOf("root"), ready: true } as const;
    return {
      at: "/users/enable",
      fields,
      bad: { password: "wrong" },
      runs: () => world.has("/auth", '"enabled":true'),
    };
  },
  "/users/disable": ({ world, defer }) => {
    defer(() => world.do("POST", "/auth/enable"));
    const runs = () => world.has("/auth", '"enabled":false');
    return {
      at: "/users/disable",
      fields: { confirm: "off" },
      bad: { confirm: "on" },
      shows: 'h1:has-text("disabled")',
      runs,
    };
  },
};
