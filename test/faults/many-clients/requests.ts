/** HTTP clients. Each request of a flood has its own connection, as `fetch` would limit their number. */
import { Agent, request } from "node:http";
import { Readable } from "node:stream";

export interface Payload {
  readonly bytes: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
}

export interface Sent extends Partial<Payload> {
  readonly method: string;
  readonly target: string;
  /**
   * "nothing" stops reading when the headers have arrived. A function sees each chunk of a successful response, and
   * returns true once it has seen enough. By default the client reads to the end.
   */
  readonly reads?: "nothing" | ((chunk: Buffer) => boolean);
}

export interface Reply {
  /** 0 if the connection broke before the client had read what it wanted. */
  readonly status: number;
  readonly hasRetryAfter: boolean;
  /** The start of the body, or the connection's error. */
  readonly text: string;
}

const keptCharactersMax = 64 * 1024;
const pieceBytes = 256 * 1024;

/** The runtime copies what is written, so whole bodies would block this process and its small reads. */
function* piecesOf(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
}

/**
 * Opens a connection, and waits until the member has accepted it. A busy member accepts connections slowly, so requests
 * on new ones would not be concurrent.
 */
export async function connect(url: string, socketPath?: string): Promise<Agent> {
  const agent = new Agent({ keepAlive: true, ...(socketPath !== undefined && { socketPath }) });
  const { promise, resolve } = Promise.withResolvers<unknown>();
  // An error shows again in the next request.
  request(`${url}/version`, { agent }, (response) => response.resume().on("close", resolve))
    .on("error", resolve)
    .end();
  await promise;
  return agent;
}

/** A client that reads nothing stays connected until `signal` is aborted. */
export function send(
  url: string,
  sent: Sent,
  signal: AbortSignal,
  agent = new Agent({ keepAlive: true }),
): Promise<Reply> {
  const { promise, resolve } = Promise.withResolvers<Reply>();
  const { method, target, headers, bytes, reads } = sent;
  const broken = (error: Error): void => resolve({ status: 0, hasRetryAfter: false, text: error.message });
  const client = request(url + target, { method, headers, agent, signal }, (response) => {
    const status = response.statusCode!;
    let text = "";
    const answered = (): void => resolve({ status, hasRetryAfter: "retry-after" in response.headers, text });
    const finish = (): void => {
      answered();
      agent.destroy();
    };
    response.on("error", broken);
    if (reads === "nothing" && status < 300) return answered();
    const isEnough = typeof reads === "function" && status < 300 ? reads : undefined;
    response.on("data", (chunk: Buffer) => {
      if (status >= 400 && text.length < keptCharactersMax) text += chunk.toString();
      if (isEnough?.(chunk) === true) finish();
    });
    response.on("end", isEnough === undefined ? finish : () => broken(new Error("the stream ended early")));
  });
  client.on("error", broken);
  if (bytes === undefined) client.end();
  else Readable.from(piecesOf(bytes)).pipe(client.setHeader("content-length", bytes.length));
  return promise;
}

/** Returns a function for {@link Sent.reads} that waits until `text` has occurred `count` times. */
export function occurrences(text: string, count: number): (chunk: Buffer) => boolean {
  let [seen, tail] = [0, Buffer.alloc(0)];
  return (chunk) => {
    const bytes = Buffer.concat([tail, chunk]);
    for (let at = bytes.indexOf(text); at !== -1; at = bytes.indexOf(text, at + text.length)) seen++;
    tail = bytes.subarray(1 - text.length);
    return seen >= count;
  };
}

/** Calls the REST API to prepare a load. Repeats the request while it is refused, and throws if it fails. */
export async function rest<Result>(
  url: string,
  method: string,
  target: string,
  body?: object,
): Promise<Result> {
  const init = body && { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  for (let attempt = 1; ; attempt++) {
    const response = await fetch(`${url}/api/v1${target}`, { method, ...init });
    const text = await response.text();
    if (response.ok) return (text === "" ? undefined : JSON.parse(text)) as Result;
    if (response.status !== 429 || attempt === 300)
      throw new Error(`${method} ${target}: ${response.status} ${text}`);
    await Bun.sleep(200);
  }
}
