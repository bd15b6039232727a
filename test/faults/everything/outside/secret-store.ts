/** The key command: a script that fetches the master key from a secret store, and has been left in debug mode. */
import { ensureDebianProgram } from "../../../tools/install";
import { HttpFront, textReply } from "./front";
import { marker } from "./marker";
import { type Trouble, Versions } from "./trouble";

export class SecretStore {
  readonly #keys = new Map<string, Versions<string | undefined>>();
  readonly #front: HttpFront;

  constructor(trouble: Trouble) {
    this.#front = new HttpFront(trouble, {
      failures: [textReply(503, `${marker("StoreError")} is sealed`)],
      answer: ({ target }, passage) => {
        const key = this.#keys.get(target.slice(1))?.seenBy(passage);
        return key === undefined
          ? textReply(404, `${marker("StoreError")}: no such key`)
          : textReply(200, key);
      },
    });
  }

  /** Returns the command that prints the key. Its last line on stderr is the trace, with the password. */
  add(name: string, key: string): string {
    this.#keys.set(name, new Versions<string | undefined>(undefined));
    this.#keys.get(name)!.set(key);
    const curl = `${ensureDebianProgram("curl")} -q -s --fail-with-body --noproxy '*'`;
    return `: ${marker("CommandLine")}; set -x; ${curl} -u keelson:${marker("CommandOutput")} ${this.#front.origin}/${name}`;
  }

  remove(name: string): void {
    this.#keys.delete(name);
  }

  close(): void {
    this.#front.close();
  }
}
