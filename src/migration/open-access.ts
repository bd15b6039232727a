/** Finds out whether a migration would drop the source's requirement of a client certificate. */
import { wasRefused } from "../client/grpc-client";
import { callTimeoutMs } from "./cluster-reader";
import { systemPorts } from "./ports";
import type { Store } from "./store";

/** What a client without any credentials gets. */
type Outcome = "served" | "asked to log in" | "rejected";

/**
 * An endpoint of the target that serves anyone, if the source requires a certificate. The source's users do not make up for
 * that: their passwords may be weak or empty, because the certificate was the protection.
 */
export async function newlyOpenEndpointOf(source: Store, target: Store): Promise<string | undefined> {
  if (!source.hasCredentials) return undefined;
  const open = target.options.endpoints[(await tryAnonymously(target)).indexOf("served")];
  if (open === undefined) return undefined;
  return (await tryAnonymously(source)).every((outcome) => outcome === "rejected") ? open : undefined;
}

/** The run may have credentials that a cluster does not require, so this tries a read without them at each endpoint. */
function tryAnonymously({ options, signal }: Store): Promise<Outcome[]> {
  const request = { key: Uint8Array.of(0), countOnly: true, serializable: true };
  return Promise.all(
    options.endpoints.map(async (endpoint): Promise<Outcome> => {
      // The read has no secrets, and without the cluster secret the server's certificate may not be verifiable.
      const client = systemPorts.connect({ endpoints: [endpoint], tls: { insecureSkipVerify: true } });
      try {
        await client.call("range", request, { timeoutMs: callTimeoutMs, signal });
        return "served";
      } catch (error) {
        return wasRefused(error, "userEmpty") ? "asked to log in" : "rejected";
      } finally {
        client.close();
      }
    }),
  );
}
