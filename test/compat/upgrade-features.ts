/**
 * The features that `upgrade-all-features.test.ts` keeps in use. Each stage of an upgrade uses all of them, and every
 * later stage must still find the result.
 */
import { expect } from "bun:test";
import { until } from "../tools/until";

export interface Call {
  readonly body?: object | string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Sends a request to one member, by default with root's certificate. A path may start with a method. */
export type Send = (path: string, call?: Call) => Promise<Response>;

interface Stage {
  /** Unique within the test. */
  readonly name: string;
  readonly send: Send;
  /** Runs a CLI command with the stage's executable, and returns its output. */
  readonly command: (words: string) => Promise<string>;
  /** A token of the identity provider for the user "web". */
  readonly providerToken: string;
}

type Check = (send: Send) => Promise<void>;

async function text(send: Send, path: string, call?: Call): Promise<string> {
  const response = await send(path, call);
  const body = await response.text();
  if (!response.ok) throw new Error(`${path}: ${response.status} ${body}`);
  return body;
}

const json = async (send: Send, path: string, call?: Call) =>
  JSON.parse(await text(send, path, call)) as Record<string, string>;

function lists(path: string, expected: string, call?: Call): Check {
  return async (send) => expect(await text(send, path, call), path).toContain(expected);
}

async function runJob(send: Send, path: string, call?: Call): Promise<Record<string, string>> {
  const { id } = await json(send, `POST ${path}`, call);
  let job: Record<string, unknown> = {};
  await until(`${path} ends`, async () => (job = await json(send, `/jobs/${id}`))["state"] !== "running");
  expect(job, path).toMatchObject({ state: "done" });
  return job["result"] as Record<string, string>;
}

const bearing = (token: string): Call => ({ headers: { authorization: `Bearer ${token}` } });

async function addUserAndLogIn(send: Send, name: string): Promise<Call> {
  const login = { name, password: `password of ${name}` };
  await text(send, "POST /users", { body: { ...login, roles: ["web"] } });
  return bearing((await json(send, "POST /v3/auth/authenticate", { body: login }))["token"]!);
}

const features: Record<string, (stage: Stage) => Promise<Check>> = {
  async lock({ name, send }) {
    const { lease } = await json(send, `POST /locks/lock-${name}`, { body: { ttl: 3_600 } });
    return lists(`/locks/lock-${name}`, `"lease":"${lease}"`);
  },
  async lease({ name, send }) {
    const { lease } = await json(send, `PUT /kv/leased/${name}?ttl=3600`, { body: name });
    return async (other) => {
      await text(other, `POST /leases/${lease}/keepalive`);
      await lists(`/leases/${lease}`, `leased/${name}`)(other);
    };
  },
  async watch({ name, send }) {
    const key = `watched/${name}`;
    return async (other) => {
      const { revision } = await json(send, `PUT /kv/${key}`, { body: name });
      let received = "";
      for await (const chunk of (await other(`/watch?key=${key}&revision=${revision}`)).body!)
        if ((received += Buffer.from(chunk).toString()).includes(key)) break;
      expect(received).toContain(key);
    };
  },
  async idempotency({ name, send }) {
    const path = `PUT /kv/order/${name}`;
    const call = { body: "paid", headers: { "idempotency-key": name } };
    await text(send, path, call);
    return lists(path, '"version":"1"', call);
  },
  async moment({ name, send }) {
    await text(send, `PUT /kv/moment/${name}`, { body: "at the moment" });
    await text(send, `PUT /moments/${name}`, { body: { prefix: "moment/" } });
    await text(send, `PUT /kv/moment/${name}`, { body: "later" });
    return lists(`/moments/${name}/keys?key=moment/${name}`, "at the moment");
  },
  async rollback({ name, send }) {
    const body = { key: `trial/${name}`, value: "temporary", seconds: 3_600 };
    await text(send, "POST /rollbacks", { body });
    return lists("/rollbacks", body.key);
  },
  async protection({ name, send }) {
    await text(send, `PUT /protected/vault-${name}`);
    await text(send, `PUT /kv/vault-${name}/key`, { body: name });
    return async (other) => expect((await other(`DELETE /keys?prefix=vault-${name}`)).status).toBe(409);
  },
  async quotas({ name, send }) {
    await text(send, `PUT /quotas?prefix=tenant-${name}/`, { body: { keys: 10, requestsPerSecond: 1_000 } });
    await text(send, `PUT /kv/tenant-${name}/key`, { body: name });
    return lists("/quotas", `tenant-${name}/`);
  },
  async login({ name, send }) {
    return lists("/auth", `"user":"app-${name}"`, await addUserAndLogIn(send, `app-${name}`));
  },
  async revocation({ name, send }) {
    const call = await addUserAndLogIn(send, `leaked-${name}`);
    await text(send, `POST /users/leaked-${name}/revoke-credentials`);
    return async (other) => expect((await other("/kv/web/0", call)).status).toBe(401);
  },
  singleSignOn: async ({ providerToken }) => lists("/auth", '"user":"web"', bearing(providerToken)),
  async undelete({ name, send, command }) {
    await text(send, `PUT /kv/undeleted/${name}`, { body: name });
    await text(send, `DELETE /kv/undeleted/${name}`);
    await command(`undelete undeleted/${name} --yes`);
    return lists(`/kv/undeleted/${name}`, name);
  },
  async storedSnapshot({ send }) {
    return lists("/snapshots", (await runJob(send, "/snapshots"))["name"]!);
  },
  async audit({ name, send }) {
    await text(send, "POST /roles", { body: { name: `audited-${name}` } });
    return lists(`/audit?search=audited-${name}`, `audited-${name}`);
  },
};

export class Features {
  readonly #checks: { readonly what: string; readonly check: Check }[] = [];

  constructor(private readonly members: readonly Send[]) {}

  /**
   * Uses every feature through the first member, which is the first to be upgraded or rolled back. Then checks the
   * results of all stages on that member, and the results of this stage on the last member.
   */
  async use(stage: Omit<Stage, "send">): Promise<void> {
    const send = this.members[0]!;
    const added = [];
    for (const [feature, use] of Object.entries(features))
      added.push({ what: `${feature} of "${stage.name}"`, check: await use({ ...stage, send }) });
    this.#checks.push(...added);
    await text(send, "PUT /label", { body: { name: stage.name, color: "purple" } });
    const label = { what: "label", check: lists("/label", stage.name) };
    for (const [member, checks] of [
      [send, this.#checks],
      [this.members.at(-1)!, [label, ...added]],
    ] as const)
      await Promise.all(
        checks.map(({ what, check }) =>
          check(member).catch((cause: unknown) => {
            throw new Error(`${what} fails in stage "${stage.name}": ${cause}`);
          }),
        ),
      );
  }

  /** Confirms the restores, compacts, defragments, and starts a rotation of the data keys. */
  async maintain(): Promise<void> {
    const send = this.members[0]!;
    const { restores } = JSON.parse(await text(send, "/restores")) as { restores: { id: string }[] };
    expect(restores).not.toEqual([]);
    for (const { id } of restores) await text(send, `POST /restores/${id}/confirm`);
    const { revision } = await json(send, "/status");
    await runJob(send, "/maintenance/compact", { body: { revision } });
    await runJob(send, "/maintenance/defragment");
    await text(send, "POST /maintenance/rotate-data-keys", { body: {} });
  }
}
