/** Sets how the operating system schedules the threads of this process. */
import { readFileSync } from "node:fs";
import { openLibrary } from "./libc";

export interface ThreadSchedule {
  /** The nice value, from 0 to 19. A higher value means a smaller CPU share. Lowering the value needs privileges. */
  readonly nice: number;
  /**
   * Length of the thread's time slices, from 100,000 to 100,000,000 ns. A thread with shorter slices gets its
   * turn sooner (since Linux 6.12).
   */
  readonly sliceNs: number;
}

/** The system probes that {@link mayBeScheduled} uses. Tests replace them. */
interface FilterPorts {
  /** Returns the text of /proc/self/status. Throws on systems other than Linux. */
  status(): string;
  /** Whether a child process can lower its own priority. False if it is killed for trying. */
  childMay(): boolean;
}

/**
 * Whether it is safe to change a thread's priority. A seccomp filter, such as systemd's SystemCallFilter=~@resources,
 * may kill a process that tries. So under a filter, a child process tries first.
 */
export function mayBeScheduled({ status, childMay }: FilterPorts): boolean {
  try {
    return !/^Seccomp:\s*2$/m.test(status()) || childMay();
  } catch {
    return false;
  }
}

let answer: boolean | undefined;

/** The result of {@link mayBeScheduled} for this process, determined once. */
function mayScheduleThreads(): boolean {
  answer ??= mayBeScheduled({
    status: () => readFileSync("/proc/self/status", "utf8"),
    childMay: () =>
      Bun.spawnSync(["nice", "-n", "1", "true"], { stdio: ["ignore", "ignore", "ignore"] }).success,
  });
  return answer;
}

/** Number of the system call sched_setattr(2) by architecture. Older C libraries have no function for it. */
const schedulingCalls: Readonly<Record<string, number>> = { x64: 314, arm64: 274 };

/** SCHED_FLAG_KEEP_POLICY: keeps the scheduling policy, which an operator may have set for this process. */
const keepPolicy = 8n;

let syscall: ((call: number, thread: number, attributes: Buffer, flags: number) => unknown) | undefined;

/** Sets a thread's nice value and time slice; `thread` 0 is the calling one. Does nothing if the system refuses. */
export function scheduleThread(thread: number, { nice, sliceNs }: ThreadSchedule): void {
  const call = process.platform === "linux" ? schedulingCalls[process.arch] : undefined;
  if (call === undefined || !mayScheduleThreads()) return;
  // The 48 bytes of `struct sched_attr`, as sched_setattr(2) lists them.
  const attributes = Buffer.alloc(48);
  attributes.writeUInt32LE(attributes.length, 0);
  attributes.writeBigUInt64LE(keepPolicy, 8);
  attributes.writeInt32LE(nice, 16);
  attributes.writeBigUInt64LE(BigInt(sliceNs), 24);
  syscall ??= openLibrary({ syscall: { args: ["i64", "i32", "ptr", "u32"], returns: "i64" } }).syscall;
  syscall(call, thread, attributes, 0);
}
