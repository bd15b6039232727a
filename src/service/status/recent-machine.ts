/** Keeps the details of this member's host for its status. They are too costly to collect for every status. */
import type { Machine, Measures } from "./member-status";

const intervalMs = 60_000;
const ageMsMax = 5 * intervalMs;
/** Up to 1,000 client certificates may be about to expire, and the console polls the status every second. */
const certificatesMax = 10;

/** Ages follow the wall clock, as the expiry of certificates does. */
export class RecentMachine {
  #last: { readonly atMs: number; readonly machine: Machine } | undefined;
  #askedAtMs = -Infinity;
  #isReading = false;

  constructor(private readonly measures: Pick<Measures, "machine" | "wallMs">) {}

  /** Undefined if the details are too old. */
  get current(): Machine | undefined {
    const last = this.#last;
    return last && Math.abs(this.measures.wallMs() - last.atMs) <= ageMsMax ? last.machine : undefined;
  }

  async read(): Promise<Machine> {
    const atMs = this.measures.wallMs();
    const machine = await this.measures.machine();
    const { settings: _forRoot, ...shared } = machine;
    const certificates = machine.certificates.toSorted((a, b) => a.atMs - b.atMs).slice(0, certificatesMax);
    this.#last = { atMs, machine: { ...shared, certificates } };
    return machine;
  }

  /** Must be called every second. If reading keeps failing, the details expire and their conditions are not checked. */
  check(): void {
    const nowMs = this.measures.wallMs();
    if (this.#isReading || Math.abs(nowMs - this.#askedAtMs) < intervalMs) return;
    this.#askedAtMs = nowMs;
    this.#isReading = true;
    void Promise.allSettled([this.read()]).then(() => (this.#isReading = false));
  }
}
