/** Recognizes requests that the runtime accepts although they are malformed. */
import type { IncomingMessage } from "node:http";

/** The characters that Go's HTTP server allows in a Host header. */
const validHost = /^[!$%&()*+,\-.:;=['\]_~\w]*$/;

/** Why a request is malformed, in the words of Go's HTTP server. Undefined when it is well-formed. */
export function malformation(request: IncomingMessage): { status: 400 | 501; text: string } | undefined {
  const { headers, httpVersion, rawHeaders } = request;
  if (httpVersion === "0.9") return { status: 400, text: "400 Bad Request: malformed HTTP version" };
  let hosts = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) if (rawHeaders[at]!.toLowerCase() === "host") hosts++;
  if (hosts > 1) return { status: 400, text: "400 Bad Request: too many Host headers" };
  if (hosts === 0 && httpVersion === "1.1")
    return { status: 400, text: "400 Bad Request: missing required Host header" };
  if (!validHost.test(headers.host ?? ""))
    return { status: 400, text: "400 Bad Request: malformed Host header" };
  const coding = headers["transfer-encoding"];
  // Only "chunked" is supported. With other transfer codings, Bun would pass on the body without decoding it.
  return coding === undefined || coding.toLowerCase() === "chunked"
    ? undefined
    : { status: 501, text: "501 Not Implemented: Unsupported transfer encoding" };
}
