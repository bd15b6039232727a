/** Helpers for the tests of the pages about members. */
import { type ClusterMember, listed } from "../tools/cluster";
import { until } from "../tools/until";
import type { Visited, Visitor } from "./visitor";

/** Loads a page until its text matches. */
export async function showing(visitor: Visitor, path: string, text: string | RegExp): Promise<Visited> {
  let page: Visited | undefined;
  await until(`${path} shows ${text}`, async () => {
    page = await visitor.get(path);
    if (typeof text === "string" ? page.text.includes(text) : text.test(page.text)) return true;
    await Bun.sleep(100);
    return false;
  }).catch((cause: unknown) => {
    throw new Error(`${path} shows: ${page?.text}`, { cause });
  });
  return page!;
}

/**
 * Matches a preview that the leader would accept. The leader rejects changes until members have been connected for 5
 * s.
 */
export const acceptable = /^(?!.*would reject).*Required for quorum/;

/** Returns the commands on a page that start a member. */
export const startCommands = ({ commands }: Visited): string[] =>
  commands.filter((command) => command.startsWith("keelson --"));

export const formsOf = ({ forms }: Visited) => forms.filter(({ action }) => action.startsWith("/ui/members"));
export const methodsOf = (page: Visited) => formsOf(page).map(({ method }) => method);

export async function pathOf(asked: ClusterMember, name: string): Promise<string> {
  return `/ui/members/${(await listed(asked)).find((member) => member.name === name)!.id}`;
}

export const fieldsOf = ({ name, peerUrl, clientUrl }: ClusterMember, kind: string) => ({
  url: peerUrl,
  name,
  client: clientUrl,
  kind,
});
export const addPath = (fields: Record<string, string>) => `/ui/members/add?${new URLSearchParams(fields)}`;
