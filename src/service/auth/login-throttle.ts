/**
 * Checks login passwords and throttles guessing. After ten wrong passwords for a user and address, only one
 * password per second is checked, and each refusal is delayed by up to a second. A connection that has logged in is
 * exempt until it sends another password. Its address is not, because all clients of a proxy share one.
 */
import { hash as digestOf, randomBytes } from "node:crypto";
import { Gate } from "../../api/gate";
import { refuse } from "../../base/errors";
import type { Clock } from "../../base/ports";
import type { Trace } from "../../base/trace";
import { isPassword, passwordBytesMax } from "./passwords";
import { remember } from "./remember";

const freeFailures = 10;
const roundMs = 1_000;
/** Failures are forgotten after this long without another one. */
const forgetMs = 60_000;
const rememberedMax = 10_000;
/** How many wrong passwords and how many connections are remembered for one user and address. */
const detailsMax = 64;
/** At most this many refusals are being delayed at any time. Beyond that, failed logins are answered without delay. */
const waitingMax = 10_000;

export interface Attempt {
  /** The client's address with its port. */
  readonly remote: string | undefined;
  readonly user: string;
  readonly password: string;
  /** The stored hash. Undefined if there is no such user. */
  readonly hash: Uint8Array | undefined;
  readonly trace?: Trace | undefined;
}

/** The recent failures of one user from one address. */
class Failures {
  count = 0;
  lastAtMs = 0;
  /** Unlike `count`, this omits repeats, so that a client with an outdated password does not throttle its neighbors. */
  guesses = 0;
  guessedAtMs = 0;
  comparing = 0;
  comparedAtMs = -Infinity;
  /** Maps a failed attempt's digest to the stored hash that it did not match. A repeat is refused without bcrypt. */
  readonly wrong = new Map<string, Uint8Array>();
  readonly byConnection = new Map<string | undefined, number>();
  /** The connections whose last password was correct. A later connection from the same port inherits one attempt. */
  readonly exempt = new Map<string | undefined, true>();
  /**
   * The current one-second round of throttled attempts. When `over` resolves, the `chosen` attempt has its password
   * checked. All other attempts of the round are refused.
   */
  round: { readonly over: Promise<void>; chosen: Attempt } | undefined;

  get isThrottled(): boolean {
    return this.guesses + this.comparing >= freeFailures;
  }
}

export class LoginThrottle {
  readonly #salt = randomBytes(16).toString("hex");
  /** Verified passwords: maps an attempt's digest (`#nameOf`) to the stored hash that it matched. */
  readonly #right = new Map<string, Uint8Array>();
  readonly #failures = new Map<string, Failures>();
  readonly #running = new Map<string, { readonly hash: Uint8Array; readonly fits: Promise<boolean> }>();
  /** Checks the passwords of throttled attempts one at a time, so that they occupy only one bcrypt thread. */
  readonly #slowLane = new Gate(1, 16);
  #waiting = 0;

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs" | "after">,
    private readonly compare = isPassword,
  ) {}

  /** Whether this password is cached as correct. This is not throttled, so call it only for an accepted attempt. */
  knows(attempt: Attempt): boolean {
    return attempt.hash !== undefined && this.#right.get(this.#nameOf(attempt)) === attempt.hash;
  }

  /**
   * Accepts a cached password, unless the attempt is throttled. Otherwise call {@link check}. REST clients send the
   * password with every request, so the cache saves much bcrypt work.
   */
  acceptsAtOnce(attempt: Attempt): boolean {
    const { exempt, isThrottled } = this.#failuresOf(attempt);
    const wasExempt = exempt.delete(attempt.remote);
    if ((isThrottled && !wasExempt) || !this.knows(attempt)) return false;
    remember(exempt, detailsMax, attempt.remote, true);
    return true;
  }

  /**
   * Whether the password is correct. Throws `tooManyLogins` if throttling rejects the attempt without
   * checking it.
   */
  async check(attempt: Attempt): Promise<boolean> {
    if (this.acceptsAtOnce(attempt)) return true;
    const { hash } = attempt;
    const name = this.#nameOf(attempt);
    const failures = this.#failuresOf(attempt);
    if (hash === undefined || failures.wrong.get(name) === hash) {
      this.#count(failures, attempt);
      if (failures.count > freeFailures) await this.#holdRefusal();
      return false;
    }
    const fits = await (failures.isThrottled
      ? this.#judgeInTurn(attempt, name, hash, failures)
      : this.#judgeOnce(attempt, name, hash, failures));
    if (fits) remember(failures.exempt, detailsMax, attempt.remote, true);
    return fits;
  }

  /** Concurrent attempts with the same host, user and password share one bcrypt comparison. */
  #judgeOnce(attempt: Attempt, name: string, hash: Uint8Array, failures: Failures): Promise<boolean> {
    const running = this.#running.get(name);
    if (running?.hash === hash) return running.fits;
    const fits = this.#judge(attempt, name, hash, failures).finally(() => this.#running.delete(name));
    this.#running.set(name, { hash, fits });
    return fits;
  }

  /** Throttled attempts share nothing, or a correct guess would succeed whenever a valid login is waiting. */
  async #judgeInTurn(attempt: Attempt, name: string, hash: Uint8Array, failures: Failures): Promise<boolean> {
    await this.#turn(attempt, failures);
    return this.#slowLane.pass(() => this.#judge(attempt, name, hash, failures));
  }

  async #judge(attempt: Attempt, name: string, hash: Uint8Array, failures: Failures): Promise<boolean> {
    failures.comparing++;
    const fits = await this.compare(attempt.password, hash, attempt.trace).finally(
      () => failures.comparing--,
    );
    if (fits) remember(this.#right, rememberedMax, name, hash);
    else {
      remember(failures.wrong, detailsMax, name, hash);
      this.#count(failures, attempt);
      failures.guesses++;
      failures.guessedAtMs = failures.lastAtMs;
    }
    return fits;
  }

  /**
   * Lets one throttled attempt per second proceed, and throws `tooManyLogins` for the others. It prefers the connection
   * that has made the fewest attempts.
   */
  async #turn(attempt: Attempt, failures: Failures): Promise<void> {
    const tries = ({ remote }: Attempt): number => failures.byConnection.get(remote) ?? 0;
    remember(failures.byConnection, detailsMax, attempt.remote, tries(attempt) + 1);
    const round = (failures.round ??= {
      chosen: attempt,
      over: this.#pause(Math.max(0, failures.comparedAtMs + roundMs - this.clock.monotonicMs())).then(() => {
        failures.round = undefined;
        failures.comparedAtMs = this.clock.monotonicMs();
      }),
    });
    if (tries(attempt) < tries(round.chosen)) round.chosen = attempt;
    if (round.chosen === attempt) await round.over;
    // A refused attempt waits on its own timer. If all waited for `round.over`, they would be answered in one burst.
    else await this.#holdRefusal();
    if (round.chosen !== attempt) throw refuse("tooManyLogins");
  }

  async #holdRefusal(): Promise<void> {
    if (this.#waiting >= waitingMax) return;
    this.#waiting++;
    await this.#pause(roundMs);
    this.#waiting--;
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(durationMs, resolve));
  }

  #count(failures: Failures, { remote }: Attempt): void {
    failures.count++;
    failures.lastAtMs = this.clock.monotonicMs();
    remember(failures.byConnection, detailsMax, remote, (failures.byConnection.get(remote) ?? 0) + 1);
  }

  #failuresOf({ remote, user, hash }: Attempt): Failures {
    // All unknown user names from one host share an entry, so that made-up names cannot evict real users' entries.
    const name = `${hostOf(remote)} ${hash === undefined ? "" : user}`;
    const failures = this.#failures.get(name) ?? new Failures();
    const nowMs = this.clock.monotonicMs();
    if (nowMs - failures.lastAtMs >= forgetMs) failures.count = 0;
    if (nowMs - failures.guessedAtMs >= forgetMs) failures.guesses = 0;
    remember(this.#failures, rememberedMax, name, failures);
    return failures;
  }

  /** A digest of address, user and password, used as cache key so that no password stays in memory. */
  #nameOf({ remote, user, password }: Attempt): string {
    const used = password.slice(0, passwordBytesMax + 1);
    return digestOf("sha256", `${this.#salt} ${hostOf(remote)} ${user.length} ${user}${used}`, "base64");
  }
}

/** An address without its port. */
export function hostOf(remote = ""): string {
  return remote.replace(/:\d+$/, "");
}
