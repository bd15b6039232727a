/** Finds out whether a migration would make the keys readable without credentials. */
import { succeeds } from "../base/errors";
import { callTimeoutMs } from "./cluster-reader";
import { systemPorts } from "./ports";
import type { Store } from "./store";

/** An endpoint of the target that serves anyone, if the source has none. */
export async function newlyOpenEndpointOf(source: Store, target: Store): Promise<string | undefined> {
  if (!source.hasCredentials) return undefined;
  const open = await openEndpointOf(target);
  return open !== undefined && (await openEndpointOf(source)) === undefined ? open : undefined;
}

/** The run may have credentials that a cluster does not require, so this tries a read without them. */
async function openEndpointOf({ options, signal }: Store): Promise<string | undefined> {
  // The read has no secrets, and without the cluster secret the server's certificate may not be verifiable.
  const anonymous = { tls: { insecureSkipVerify: true } };
  const request = { key: Uint8Array.of(0), countOnly: true, serializable: true };
  const answers = options.endpoints.map(async (endpoint) => {
    const client = systemPorts.connect({ ...anonymous, endpoints: [endpoint] });
    const isOpen = await succeeds(client.call("range", request, { timeoutMs: callTimeoutMs, signal }));
    client.close();
    return isOpen ? endpoint : undefined;
  });
  return (await Promise.all(answers)).find((endpoint) => endpoint !== undefined);
}
