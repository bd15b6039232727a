/** Every way of creating a user reports the single sign-on rules that a deleted user of that name has left. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Visitor } from "../../console/visitor";
import { TestIssuer } from "../../tools/issuer";
import { keelsonCommand, type Server, startKeelson } from "../../tools/server";

const issuer = new TestIssuer();
const issuers = [
  { name: "corp", url: issuer.url, audience: "keelson", rules: [{ subject: "former-owner", user: "kim" }] },
];
const usersOf = (name: string) => [{ name, noPassword: true }];
let server: Server;

async function run(line: string, setup: object = {}): Promise<string> {
  const command = [...keelsonCommand(), ...line.split(" "), `--endpoints=${server.url}`];
  const child = Bun.spawn(command, { stdin: Buffer.from(JSON.stringify(setup)), stderr: "pipe" });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  expect(await child.exited, output).toBe(0);
  return output;
}

beforeAll(async () => {
  server = await startKeelson({ flags: ["--bcrypt-cost=4"] });
  expect(await run("apply -f -", { users: usersOf("kim"), issuers })).not.toContain("single sign-on");
});
afterAll(async () => {
  issuer.stop();
  await server.stop();
});

const ways: Record<string, (name: string) => Promise<string>> = {
  ctl: (name) => run(`ctl user add --no-password ${name}`),
  apply: (name) => run("apply -f -", { users: usersOf(name) }),
  "apply with the rule": (name) => run("apply -f -", { users: usersOf(name), issuers }),
  async REST(name) {
    const [body, headers] = [JSON.stringify(usersOf(name)[0]), { "content-type": "application/json" }];
    return (await fetch(`${server.url}/api/v1/users`, { method: "POST", body, headers })).text();
  },
  async console(name) {
    const visitor = new Visitor(server.url);
    const form = (await visitor.get("/ui/users/add")).form("/ui/users/add");
    return (await visitor.submit(form, { name, certificate: "on" })).text;
  },
};

test.each(Object.keys(ways))("%s names the rule that a new user inherits", async (way) => {
  await run("ctl user delete kim");
  expect(await ways[way]!("kim")).toMatch(
    /existing single sign-on rule.*issuer corp with subject \S+former-owner/i,
  );
  expect(await ways[way]!(crypto.randomUUID())).not.toMatch(/existing single sign-on/i);
});

test("only root sees a user's rules", async () => {
  for (const line of ["user add root:secret", "user grant-role root root", "auth enable"])
    await run(`ctl ${line}`);
  await run("ctl --user=root:secret user delete kim");
  expect(await run("ctl --user=root:secret user add kim:secret")).toContain("former-owner");
  const headers = { authorization: `Basic ${btoa("kim:secret")}` };
  const own: unknown = await (await fetch(`${server.url}/api/v1/users/kim`, { headers })).json();
  expect(own).toEqual({ name: "kim", roles: [], hasPassword: true, permissions: [] });
});
