/**
 * Helpers that create and delete Kubernetes objects through the REST API, as an API server would, and find the
 * undelete forms.
 */
import { type ObjectFields, objectJson } from "../../src/service/undelete/test-support";
import type { RestoreClient } from "../tools/restores";
import type { Visited } from "./visitor";

type Form = Visited["forms"][number];

export const findPath = "/ui/restore/find";
/** Identifies the search form by its fields, because the rows in the list of deletions post to the same path. */
export const isSearch = ({ fields }: Form): boolean => fields.some(([name]) => name === "since");
export const searchForm = ({ forms }: Visited): Form => forms.find(isSearch)!;
export const pathOf = ({ url }: Visited): string => url.split("?")[0]!;

export function putObject(api: RestoreClient, key: string, fields?: ObjectFields): Promise<void> {
  return api.put({ [encodeURIComponent(key)]: objectJson(key, fields) });
}

export async function remove(api: RestoreClient, ...keys: readonly string[]): Promise<void> {
  for (const key of keys) await api.ok("DELETE", `/kv/${encodeURIComponent(key)}`);
}

/** Creates a namespace with a ConfigMap, a running Job, its pod and a Service, and deletes it. */
export async function loseNamespace(api: RestoreClient, name: string, prefix = "/registry"): Promise<void> {
  const [namespace, job] = [`${prefix}/namespaces/${name}`, `${prefix}/jobs/${name}/import`];
  const contents = {
    [`${prefix}/configmaps/${name}/settings`]: {},
    [job]: { spec: {}, status: { active: 1 } },
    [`${prefix}/pods/${name}/import-1`]: { owner: job },
    [`${prefix}/services/specs/${name}/web`]: { spec: { clusterIP: "10.96.0.7", clusterIPs: ["10.96.0.7"] } },
  };
  for (const [key, fields] of Object.entries({ [namespace]: {}, ...contents }))
    await putObject(api, key, fields);
  await putObject(api, namespace, { isTerminating: true });
  await remove(api, ...Object.keys(contents), namespace);
}

/** Gives the address of the lost Service to another one. */
export function takeAddress(api: RestoreClient): Promise<void> {
  const spec = { clusterIP: "10.96.0.7", clusterIPs: ["10.96.0.7"] };
  return putObject(api, "/registry/services/specs/default/proxy", { spec });
}

export async function compactAll(api: RestoreClient): Promise<void> {
  await api.put({ later: "1" });
  await api.run("/maintenance/compact");
}
