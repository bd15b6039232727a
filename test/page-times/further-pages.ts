/** The pages that need something to show first: a lease, a moment, a user, an opened snapshot. */
import { pages } from "../../src/console/pages";
import { Visitor } from "../console/visitor";
import { untilBackedUp } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { until } from "../tools/until";

export interface Timed {
  readonly what: string;
  readonly path: string;
  /** A file, not a page. */
  readonly download?: true;
}

/** Pages that cannot be loaded again and again in this cluster, with the reason. */
const leftOut: Readonly<Record<string, string>> = {
  "/snapshots/:name/content": "the whole store as a file",
  "/restores/:id/confirm": "needs a store that was replaced",
  "/keys/selected": "only leads on",
  "/login": "needs authentication",
  "/account": "needs authentication",
};

async function send(url: string, method: string, body: unknown): Promise<void> {
  const answer = await fetch(url, {
    method,
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!answer.ok) throw new Error(`${url}: ${await answer.text()}`);
}

/** Returns the path of the preview. */
async function openSnapshot(base: string, snapshot: string): Promise<string> {
  const visitor = new Visitor(base);
  const { url } = await visitor.submit(
    (await visitor.get("/ui/restore?source=snapshot")).form("/ui/restore/open"),
    {
      snapshot,
    },
  );
  await until(
    "the snapshot is open",
    async () => {
      await Bun.sleep(500);
      return !(await visitor.get(url)).html.includes('data-state="running"');
    },
    600_000,
  );
  const { html, text } = await visitor.get(url);
  if (!html.includes('data-state="done"')) throw new Error(`the snapshot was not opened: ${text}`);
  return /\/restore\/[^/?]+/.exec(url)![0];
}

interface Known {
  readonly key: string;
  readonly past: number;
  readonly member: string;
  readonly snapshot: string;
  /** A folder for backups. */
  readonly folder: string;
}

export async function furtherPages(
  base: string,
  { key, past, member, snapshot, folder }: Known,
): Promise<Timed[]> {
  await send(`${base}/api/v1/leases`, "POST", { ttl: 3_600, id: "ff" });
  await send(`${base}/api/v1/moments/before`, "PUT", { prefix: "tree/" });
  await send(`${base}/api/v1/backups/schedule`, "PUT", { when: "24h", to: [folder], logInterval: "off" });
  await send(`${base}/v3/auth/user/add`, "POST", { name: "ann", password: "only-for-this-run" });
  await send(`${base}/v3/auth/role/add`, "POST", { name: "readers" });
  const preview = await openSnapshot(base, snapshot);
  await untilBackedUp(base);
  const api = new RestoreClient(base);
  const verification = await api.ok<{ id: string }>("POST", "/backups/verify");
  await api.resultOf(verification.id);
  await api.put({ gone: "1" });
  await api.ok("DELETE", "/kv/gone");
  const deletion = await api.ok<{ id: string; job: string }>("POST", "/deletion-previews", { key: "gone" });
  await api.resultOf(deletion.job);
  const modRevision = (await fetch(`${base}/api/v1/kv/${key.slice("k=".length)}`)).headers.get(
    "keelson-mod-revision",
  );
  return [
    "/activity?range=24h",
    "/activity?list=slow",
    "/metrics?range=1h",
    "/metrics?range=24h",
    `/members/${member}/replace`,
    "/leases/ff",
    "/leases/ff/revoke",
    "/help?find=lease",
    "/keys?view=flat&sort=version",
    "/keys/rename?prefix=flat/",
    "/keys/stamp?prefix=flat/",
    `/key/value?${key}`,
    `/key/restore?${key}&rev=${modRevision}`,
    ...["", "/delete", "/key", "/value"].map((page) => `/moment${page}?name=before&${key}`),
    "/space?prefix=flat/",
    `/space/compact/gain?revision=${past}`,
    ...["", "/progress", "/replace", "/copy?prefix=tree/3/", `/key?${key}`, `/value?${key}`].map(
      (page) => preview + page,
    ),
    `/restore/${deletion.id}/undelete`,
    `/backups/verification?job=${verification.id}`,
    "/user?name=ann",
    "/user/delete?name=ann",
    "/user/revoke-credentials?name=ann",
    "/role?name=readers",
    "/role/delete?name=readers",
  ].map((path) => ({
    what: path
      .replace(/^\/restore\/\w+/, "/restore/ID")
      .replace(key, "k=KEY")
      .replace(member, "ID"),
    path,
  }));
}

/** The other pages of the console, as they are without parameters. So a new page cannot be forgotten. */
export function remainingPages(listed: readonly Timed[]): Timed[] {
  const isListed = (route: string): boolean => {
    const pattern = new RegExp(`^${route.replace(/:\w+/g, "[^/?]+")}(?:\\?|$)`);
    return listed.some(({ path }) => pattern.test(path));
  };
  return pages
    .filter(({ path }) => leftOut[path] === undefined && !isListed(path))
    .map(({ path }) => ({ what: path, path }));
}
