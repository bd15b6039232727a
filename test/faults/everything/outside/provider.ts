/** The faults of the identity provider, in front of its mock. */
import { newSigningKey, TestIssuer } from "../../../tools/issuer";
import { forward, HttpFront, type Reply, textReply } from "./front";
import { marker } from "./marker";
import { type Trouble, Versions } from "./trouble";

const jsonReply = (status: number, json: object): Reply => textReply(status, JSON.stringify(json));
const refusal = { error: marker("ProviderCode"), error_description: marker("ProviderText") };

/** The mock may hang too, and a member has given up by then. */
const abandonedMs = 6_000;

const failures = [
  jsonReply(500, refusal),
  jsonReply(200, { issuer: `https://${marker("ProviderName")}.invalid`, keys: marker("ProviderKeys") }),
  textReply(502, `<html><body>${marker("ProviderProxy")}</body></html>`),
];

export class Provider {
  readonly mock = new TestIssuer();
  readonly url: string;
  readonly #front: HttpFront;
  readonly #keys = new Versions(this.mock.keys);

  constructor(trouble: Trouble) {
    const { mock } = this;
    this.#front = new HttpFront(trouble, {
      failures,
      answer: async (question, passage) => {
        const reply = await forward(mock.url, question, abandonedMs);
        if (question.target !== "/keys" || reply.status !== 200) return reply;
        return jsonReply(200, { keys: this.#keys.seenBy(passage).map(({ jwk }) => jwk) });
      },
    });
    const url = (this.url = this.#front.origin);
    mock.discovery = {
      issuer: url,
      jwks_uri: `${url}/keys`,
      authorization_endpoint: `${url}/auth`,
      token_endpoint: `${url}/token`,
    };
    // No sign-in succeeds.
    mock.other = () => Response.json(refusal, { status: 400 });
  }

  /** The previous key stays valid. */
  rotateKey(): void {
    this.#keys.set((this.mock.keys = [this.mock.keys.at(-1)!, newSigningKey()]));
  }

  token(claims: object, key = this.mock.keys.at(-1)!): string {
    return this.mock.token({ iss: this.url, ...claims }, key);
  }

  close(): void {
    this.#front.close();
    this.mock.stop();
  }
}
