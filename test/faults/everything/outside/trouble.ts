/** The one model of what goes wrong with the programs and services that a cluster depends on. */
import type { SeededRng } from "../../../../src/base/rng";
import type { Journal } from "../journal";

export const troubleKinds = ["slow", "hanging", "cut off", "failing", "out of date"] as const;
export type TroubleKind = (typeof troubleKinds)[number];

/** What each request takes on a slow link, before its bytes. One backup needs many requests, and a start only a few. */
const slowLatenciesMs = {
  bucket: 300,
  directory: 100,
  KMS: 1_500,
  "key command": 1_500,
  "identity provider": 1_500,
  "trace collector": 1_500,
} as const;
export type Dependency = keyof typeof slowLatenciesMs;
export const dependencies = Object.keys(slowLatenciesMs) as Dependency[];

/** The name under which the journal counts the requests that a fault has really affected. */
export const hitName = (dependency: Dependency, kind: TroubleKind): string => `hit: ${dependency}, ${kind}`;

export interface Severity {
  /** The share of the requests that are cut off, or fail. */
  readonly percent?: number;
  /** The speed of each request on a slow link. */
  readonly bytesPerSecond?: number;
  /** Only the requests that match are cut off or fail. */
  readonly only?: RegExp;
}

/** How long a change stays invisible while a dependency is out of date. */
const lagMs = 2_000;
const stepMs = 50;

/** One request to a dependency. The fault may change while it is in progress. */
export interface Passage {
  /** Waits for as long as the request, or these bytes of it, take. */
  carry(bytes?: number): Promise<void>;
  /** Decides at random whether this request breaks in that way. */
  is(kind: "cut off" | "failing"): boolean;
  /** Whether a change at this time of the system clock is still invisible. What was once visible stays so. */
  misses(changedAtMs: number): boolean;
}

export class Trouble {
  kind: TroubleKind | undefined;
  /** The requests that the current fault has affected. */
  hits: string[] = [];
  /** Called when a fault starts or ends. */
  onChange = (): void => {};
  #severity = { percent: 0, bytesPerSecond: 0, only: /^/ };
  #sinceMs = 0;

  constructor(
    readonly dependency: Dependency,
    private readonly journal: Journal,
    private readonly rng: SeededRng,
  ) {}

  /** Replaces the current fault. */
  start(kind: TroubleKind, { percent = 50, bytesPerSecond = 100_000, only = /^/ }: Severity = {}): void {
    this.journal.note(`outside: ${this.dependency}, ${kind}`);
    [this.kind, this.hits, this.#sinceMs] = [kind, [], Date.now()];
    this.#severity = { percent, bytesPerSecond, only };
    this.onChange();
  }

  /** Requests that hang then continue. */
  end(): void {
    if (this.kind === undefined) return;
    this.journal.note(`outside: ${this.dependency} works again; requests hit: ${this.hits.length}`);
    this.kind = undefined;
    this.onChange();
  }

  async during<Value>(kind: TroubleKind, severity: Severity, work: () => Promise<Value>): Promise<Value> {
    this.start(kind, severity);
    try {
      return await work();
    } finally {
      this.end();
    }
  }

  passage(request: string): Passage {
    let countedIn: string[] | undefined;
    const hit = (): true => {
      if (countedIn === this.hits) return true;
      (countedIn = this.hits).push(request);
      this.journal.count(hitName(this.dependency, this.kind!));
      return true;
    };
    // What a step has carried beyond its chunk counts for the next one.
    let [latencyMs, owedBytes] = [slowLatenciesMs[this.dependency] as number, 0];
    return {
      carry: async (bytes = 0) => {
        if (this.kind === "slow") owedBytes += bytes;
        while (this.kind === "hanging" || (this.kind === "slow" && (latencyMs > 0 || owedBytes > 0))) {
          hit();
          await Bun.sleep(stepMs);
          if (this.kind !== "slow") continue;
          if (latencyMs > 0) latencyMs -= stepMs;
          else owedBytes -= (this.#severity.bytesPerSecond * stepMs) / 1_000;
        }
      },
      is: (kind) =>
        this.kind === kind &&
        this.#severity.only.test(request) &&
        this.rng.below(100) < this.#severity.percent &&
        hit(),
      misses: (changedAtMs) =>
        this.kind === "out of date" && changedAtMs >= Math.max(this.#sinceMs, Date.now() - lagMs) && hit(),
    };
  }
}

export type Outside = Readonly<Record<Dependency, Trouble>>;

export function newOutside(journal: Journal, rng: SeededRng): Outside {
  const entries = dependencies.map((name, at) => [name, new Trouble(name, journal, rng.fork(at))]);
  return Object.fromEntries(entries) as Outside;
}

/** A value at a dependency, with the earlier values that it may still serve. */
export class Versions<Value> {
  readonly #changes: { readonly value: Value; readonly atMs: number }[] = [];

  constructor(private readonly first: Value) {}

  set(value: Value): void {
    this.#changes.push({ value, atMs: Date.now() });
  }

  seenBy(passage: Passage): Value {
    const change = this.#changes.findLast(({ atMs }) => !passage.misses(atMs));
    return change === undefined ? this.first : change.value;
  }
}
