/**
 * Checks that an endpoint serves plain HTTP, before it gets anything confidential. An endpoint without a scheme is tried
 * without TLS, and a port that requires TLS would refuse a request only after its password had crossed the network.
 */
import { notServingText } from "../base/errors";

/** Sends a request without credentials. Returns the response if it does not show that the endpoint serves plain HTTP. */
export async function refusalOfPlainHttp(
  send: (path: string) => Promise<Response>,
): Promise<Response | undefined> {
  const response = await send("/version");
  const { status, headers } = response;
  const text = await response.text();
  // A TLS port responds with 400 or not at all, and other errors and redirects may come from a proxy on the way to one.
  // A gateway in front of the member may require a login, or route only the REST API.
  const isServed = response.ok || status === 401 || status === 404 || text.startsWith(notServingText);
  return isServed ? undefined : new Response(text, { status, headers });
}
