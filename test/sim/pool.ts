/**
 * Distributes seeds over the processor cores. Each core has its own process, so that
 * seeds do not affect each other.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { join } from "node:path";
import type { Contents } from "./contents";
import type { RunResult } from "./simulation";
import { changesOf } from "./planted";
import type { SeedRequest } from "./serve-seeds";

export interface SeedResult extends RunResult {
  /** The processor time, which does not depend on other load on the machine. */
  readonly tookMs: number;
  /** The trace hash of a second run with the same seed, if one was requested. */
  readonly repeated: string;
  readonly contents?: Contents;
}

interface PoolOptions {
  readonly workers: number;
  /** The name of the bug to plant. */
  readonly planted?: string;
  /** A compiled simulator to run instead of the sources. */
  readonly executable?: string | undefined;
  readonly seeds: Iterable<SeedRequest>;
  /** Called with each result. Returns whether to continue. */
  readonly done: (result: SeedResult) => boolean;
}

/**
 * A seed that takes more processor time than this counts as hung. If the system does not report
 * processor times, elapsed time counts.
 */
const seedMsMax = 60_000;
const watchIntervalMs = 5_000;
/** The unit of processor times in /proc. It is the same on every Linux system. */
const clockTickMs = 10;

/** Returns the processor time that a process has used. Undefined if the system does not report it. */
function usedMs(pid: number | undefined): number | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The second field is the program's name in parentheses, which may contain spaces. Fields 14
    // and 15 are user and system time.
    const [user, system] = stat
      .slice(stat.lastIndexOf(")") + 2)
      .split(" ")
      .slice(11, 13);
    return (Number(user) + Number(system)) * clockTickMs;
  } catch {
    return undefined;
  }
}

/** Kills a worker if its seed takes too long. The returned function ends the supervision. */
function watch(child: ChildProcess): () => void {
  const startedAtMs = performance.now();
  const before = usedMs(child.pid);
  const timer = setInterval(() => {
    const now = usedMs(child.pid);
    const took = before === undefined || now === undefined ? performance.now() - startedAtMs : now - before;
    if (took > seedMsMax) child.kill("SIGKILL");
  }, watchIntervalMs);
  return () => clearInterval(timer);
}

/**
 * Resolves when all seeds have run, or when `done` returns false. If a worker process
 * ends, its seed counts as failed.
 */
export async function runPool({ workers, planted, executable, seeds, done }: PoolOptions): Promise<void> {
  const queue = seeds[Symbol.iterator]();
  let enough = false;
  // Checks first that the bug can be planted. Otherwise the workers would fail, and this would
  // look as if the bug had been found.
  if (planted !== undefined) changesOf(planted);
  const sourceArguments = [join(import.meta.dir, "worker.ts"), ...(planted === undefined ? [] : [planted])];
  const work = async (): Promise<void> => {
    const child = spawn(executable ?? process.execPath, executable === undefined ? sourceArguments : [], {
      stdio: ["pipe", "pipe", "pipe"],
    });
    let complaints = "";
    child.stderr.on("data", (chunk: Buffer) => {
      complaints = (complaints + chunk.toString()).slice(-4_000);
    });
    const closed = new Promise<number | null>((resolve) => child.once("close", resolve));
    const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    try {
      while (!enough) {
        const next = queue.next();
        if (next.done === true) break;
        child.stdin.write(`${JSON.stringify(next.value)}\n`);
        // An endless loop within one event can only be stopped from another process.
        const callOff = watch(child);
        const answer = await answers.next();
        callOff();
        if (answer.done === true) {
          await closed;
          enough = !done(crashed(next.value.seed, complaints)) || enough;
          return await work();
        }
        if (!done(JSON.parse(answer.value) as SeedResult)) enough = true;
      }
    } finally {
      child.stdin.end();
      if (enough) child.kill();
    }
    await closed;
  };
  await Promise.all(Array.from({ length: workers }, work));
}

function crashed(seed: number, complaints: string): SeedResult {
  return {
    seed,
    ok: false,
    violation: `the simulation died, or hung inside one event: ${complaints.trim()}`,
    virtualMs: 0,
    answered: 0,
    succeeded: 0,
    traceHash: "",
    repeated: "",
    events: 0,
    counts: {},
    tookMs: 0,
  };
}
