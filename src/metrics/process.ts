/** The process_* and os_fd_* metrics, read from the operating system at each scrape. */
import { readFile, readdir } from "node:fs/promises";
import { lostLogLines } from "../base/log";
import type { Catalogue } from "./catalogue";

/** /proc/self/stat gives CPU time in ticks of 10 ms, whatever timer frequency the kernel uses. */
const ticksPerSecond = 100;

function readProc(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

/** Reads a soft limit from the text of /proc/self/limits. Returns 0 when it is not listed. */
export function parseLimit(limits: string, name: "Max open files" | "Max address space"): number {
  const found = new RegExp(`^${name}\\s+(\\d+|unlimited)`, "m").exec(limits)?.[1];
  if (found === undefined) return 0;
  // Report "unlimited" as Prometheus's Go client does: as the largest 64-bit number.
  return found === "unlimited" ? 2 ** 64 : Number(found);
}

/** Bytes received and sent over all network interfaces, read from the text of /proc/self/net/dev. */
export function parseNetwork(devices: string): { receivedBytes: number; sentBytes: number } {
  let receivedBytes = 0;
  let sentBytes = 0;
  for (const [, counters] of devices.matchAll(/^\s*\S+:\s*(.*)$/gm)) {
    const fields = counters!.split(/\s+/);
    receivedBytes += Number(fields[0]);
    sentBytes += Number(fields[8]);
  }
  return { receivedBytes, sentBytes };
}

/** Reads virtual memory and CPU time from the text of /proc/self/stat. */
export function parseStat(stat: string): { virtualBytes: number; cpuSeconds: number } {
  // The second field is the program's name in parentheses, which may itself contain spaces and parentheses.
  // So fields are counted from the last closing parenthesis.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return {
    cpuSeconds: (Number(fields[11] ?? 0) + Number(fields[12] ?? 0)) / ticksPerSecond,
    virtualBytes: Number(fields[20] ?? 0),
  };
}

/** Declares the process metrics. On systems other than Linux, those that are read from /proc stay at zero. */
export function collectProcess(catalogue: Catalogue): void {
  const resident = catalogue.gauge("process_resident_memory_bytes", "Resident memory size in bytes.");
  const virtual = catalogue.gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.");
  const virtualMax = catalogue.gauge("process_virtual_memory_max_bytes", "Maximum virtual memory in bytes.");
  const received = catalogue.counter(
    "process_network_receive_bytes_total",
    "Total bytes received by the machine over the network.",
  );
  const sent = catalogue.counter(
    "process_network_transmit_bytes_total",
    "Total bytes sent by the machine over the network.",
  );
  const cpu = catalogue.counter("process_cpu_seconds_total", "Total user and system CPU time in seconds.");
  const start = catalogue.gauge("process_start_time_seconds", "Unix time at which the process started.");
  const openFiles = catalogue.gauge("process_open_fds", "Number of open file descriptors.");
  const openFilesMax = catalogue.gauge("process_max_fds", "Maximum number of open file descriptors.");
  const used = catalogue.gauge("os_fd_used", "Number of open file descriptors.");
  const limit = catalogue.gauge("os_fd_limit", "Maximum number of open file descriptors.");
  const heapUsed = catalogue.gauge("keelson_heap_used_bytes", "Heap memory used by live objects.");
  const heapTotal = catalogue.gauge("keelson_heap_size_bytes", "Heap memory reserved by the runtime.");
  const external = catalogue.gauge("keelson_heap_external_bytes", "Memory used by buffers outside the heap.");
  const lostLines = catalogue.counter(
    "keelson_log_lines_lost_total",
    "Total number of log lines that could not be written, for example because the disk was full.",
  );
  start.set(Math.round(Date.now() / 1000 - process.uptime()));

  catalogue.onScrape(async () => {
    const [stat, limits, devices, descriptors] = await Promise.all([
      readProc("/proc/self/stat"),
      readProc("/proc/self/limits"),
      readProc("/proc/self/net/dev"),
      readdir("/proc/self/fd").catch(() => []),
    ]);
    try {
      const memory = process.memoryUsage();
      resident.set(memory.rss);
      heapUsed.set(memory.heapUsed);
      heapTotal.set(memory.heapTotal);
      external.set(memory.external);
    } catch {
      // Reading can fail, for example when no file descriptor is free. The other metrics are still reported.
    }
    const { cpuSeconds, virtualBytes } = parseStat(stat);
    virtual.set(virtualBytes);
    cpu.value = cpuSeconds;
    lostLines.value = lostLogLines();
    openFiles.set(descriptors.length);
    used.set(descriptors.length);
    openFilesMax.set(parseLimit(limits, "Max open files"));
    virtualMax.set(parseLimit(limits, "Max address space"));
    const { receivedBytes, sentBytes } = parseNetwork(devices);
    received.value = receivedBytes;
    sent.value = sentBytes;
    limit.set(openFilesMax.value);
  });
}
