/** Helpers for tests that talk to a server through `GrpcClient`. */
import { GrpcClient, type MethodName, type RequestOf, type ResponseOf } from "./grpc-client";
import type { ClientTls } from "./tls";

/** Makes one call on a new connection, so that it has its own TLS handshake. */
export async function callOnce<Name extends MethodName>(
  url: string,
  name: Name,
  request: RequestOf<Name>,
  timeoutMs: number,
  tls?: ClientTls,
): Promise<ResponseOf<Name>> {
  const client = new GrpcClient({ endpoints: [url], tls, dialTimeoutMs: timeoutMs });
  try {
    return await client.call(name, request, { timeoutMs });
  } finally {
    client.close();
  }
}

/** The routes with which a fake member passes the check of `plain-probe.ts`, and reports no health. */
export const plainRoutes = { "/version": () => Response.json({}), "/health": () => Response.json({}) };
