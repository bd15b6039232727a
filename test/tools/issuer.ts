/** An identity provider on loopback that publishes keys and signs whatever a test asks for. */
import { generateKeyPairSync, type KeyObject, sign } from "node:crypto";

interface SigningKey {
  readonly kid: string;
  readonly privateKey: KeyObject;
  readonly jwk: object;
}

let keyCount = 0;

export function newSigningKey(kid = `key-${++keyCount}`): SigningKey {
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return { kid, privateKey, jwk: { ...publicKey.export({ format: "jwk" }), kid, alg: "ES256", use: "sig" } };
}

export const encoded = (json: object): string => Buffer.from(JSON.stringify(json)).toString("base64url");

export class TestIssuer {
  /** The published keys. The last one signs. */
  keys = [newSigningKey()];
  state: "up" | "down" | "hanging" = "up";
  /** The paths that were requested. */
  readonly requests: string[] = [];
  /** Overrides fields of the discovery document. */
  discovery: Record<string, unknown> = {};
  /** Answers all other requests. */
  other = (_request: Request): Response | Promise<Response> => new Response("", { status: 404 });
  readonly #waiting: (() => void)[] = [];
  readonly #server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => this.#answer(request) });
  readonly url = this.#server.url.origin;

  #answer(request: Request): Response | Promise<Response> {
    const { pathname } = new URL(request.url);
    const { url } = this;
    this.requests.push(pathname);
    if (this.state === "hanging")
      return new Promise((resolve) => this.#waiting.push(() => resolve(this.#answer(request))));
    if (this.state === "down") return new Response("", { status: 503 });
    if (pathname === "/keys") return Response.json({ keys: this.keys.map(({ jwk }) => jwk) });
    if (pathname !== "/.well-known/openid-configuration") return this.other(request);
    const endpoints = {
      jwks_uri: `${url}/keys`,
      authorization_endpoint: `${url}/auth`,
      token_endpoint: `${url}/token`,
    };
    return Response.json({ issuer: url, ...endpoints, ...this.discovery });
  }

  /** By default, the token is for the audience "keelson" and the subject "alice", and is valid for an hour. */
  token(claims: object = {}, key = this.keys.at(-1)!, header: object = {}): string {
    const all = { iss: this.url, aud: "keelson", sub: "alice", exp: Date.now() / 1_000 + 3_600, ...claims };
    const content = `${encoded({ alg: "ES256", kid: key.kid, ...header })}.${encoded(all)}`;
    const signature = sign("sha256", Buffer.from(content), {
      key: key.privateKey,
      dsaEncoding: "ieee-p1363",
    });
    return `${content}.${signature.toString("base64url")}`;
  }

  /** Signs in every browser with these claims, without a prompt. The code is the nonce, so sign-ins may overlap. */
  acceptSignIns(claims: object): void {
    this.other = async (request) => {
      const { pathname, searchParams: query } = new URL(request.url);
      if (pathname === "/token") {
        const nonce = new URLSearchParams(await request.text()).get("code");
        return Response.json({ id_token: this.token({ nonce, ...claims }) });
      }
      const answer = new URLSearchParams({ code: query.get("nonce")!, state: query.get("state")! });
      return Response.redirect(`${query.get("redirect_uri")}?${answer}`);
    };
  }

  /** Also answers the requests that are hanging. */
  resume(): void {
    this.state = "up";
    for (const answer of this.#waiting.splice(0)) answer();
  }

  stop(): void {
    void this.#server.stop(true);
  }
}
