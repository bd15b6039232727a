/**
 * Structured logs: JSON lines, or readable text on a terminal. pino makes the JSON lines. A single-file executable
 * cannot load pino's transports, which run in worker threads. So we implement the outputs (`server/process/log-outputs.ts`)
 * and the text format ourselves.
 */
import pino from "pino";
import { messageOf } from "./errors";
import { printable } from "./text/printable-json";

type LogLevel = "debug" | "info" | "warn" | "error" | "panic" | "fatal";

/**
 * Structured fields of a log line. They never contain passwords, tokens or values from the store. Keys from the store
 * appear only in lines about slow requests.
 */
export type LogFields = Readonly<Record<string, unknown>>;

export interface Logger {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** The logger of the whole process. Unlike a plain `Logger`, it can log fatal errors and print to the terminal. */
export interface ProcessLogger extends Logger {
  fatal(message: string, fields?: LogFields): void;
  /** Writes `text` only to the outputs that are terminals. Does nothing if the log format is JSON. */
  tellTerminal(text: string): void;
  /** Call before the process ends. Waits a moment for slow readers, so that the last lines are not lost. */
  finish(): void;
}

interface LogOptions {
  /** Messages below this level are dropped. Default "info". */
  readonly level?: LogLevel;
  /** "auto" writes text to terminals and JSON elsewhere. Default "auto". */
  readonly format?: "auto" | "json" | "console";
}

/** pino's numbers for etcd's log levels. */
const levelNumbers = { debug: 20, info: 30, warn: 40, error: 50, panic: 55, fatal: 60 } as const;

const levelColours: Readonly<Record<LogLevel, string>> = {
  debug: "\u001b[90m",
  info: "\u001b[32m",
  warn: "\u001b[33m",
  error: "\u001b[31m",
  panic: "\u001b[31m",
  fatal: "\u001b[31m",
};
const grey = "\u001b[90m";
const plain = "\u001b[0m";

/** Fields with these names are never written; the line shows "(hidden)" instead. */
const secretNames: ReadonlySet<string> = new Set([
  "password",
  "passwd",
  "token",
  "authorization",
  "secret",
  "key",
  "value",
  "privateKey",
  "hashedPassword",
]);

/** A destination of log lines, such as a file or a terminal. */
export interface LogOutput {
  readonly isTerminal: boolean;
  /** Counts the lines that could not be written. Absent if this output never loses lines. */
  readonly losses?: Losses;
  /** True if lines have been waiting for a long time, although no write has failed. */
  readonly isStalled?: boolean;
  /** Never throws. A line that cannot be written is lost. */
  write(text: string): void;
  /** Call before the process ends. Waits a moment for a slow reader. */
  finish?(): void;
}

interface LostLines {
  readonly lines: number;
  /** The error message of the most recent failed write. */
  readonly error: string;
}

let lostInAll = 0;

/** Number of log lines that could not be written since the process started, over all outputs. */
export const lostLogLines = (): number => lostInAll;

/** Counts the lines that one output lost, until a log line can report them. */
export class Losses {
  #lost: LostLines | undefined;
  #failing = false;

  add(error: unknown, lines = 1): void {
    lostInAll += lines;
    this.#failing = true;
    this.#lost = {
      lines: (this.#lost?.lines ?? 0) + lines,
      error: messageOf(error),
    };
  }

  get isFailing(): boolean {
    return this.#failing;
  }

  /** Call when a line was written, which means that the output works again. */
  over(): void {
    this.#failing = false;
  }

  /** Returns the losses since the last report, and resets them. Undefined if there are none, or writing still fails. */
  take(): LostLines | undefined {
    if (this.#failing) return undefined;
    const lost = this.#lost;
    this.#lost = undefined;
    return lost;
  }
}

/**
 * Converts values that JSON cannot hold. A bigint, such as an id, becomes a decimal string. To log an id in
 * hexadecimal, as etcd's tools show it, convert it with `hexId` first.
 */
function presentable(value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  if (value instanceof Error) return value.message;
  if (value instanceof Uint8Array) return `${value.length} bytes`;
  return value;
}

function presentableFields(fields: LogFields): Record<string, unknown> {
  const shown: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) {
    shown[name] = secretNames.has(name) ? "(hidden)" : presentable(value);
    if (value instanceof Error && value.stack !== undefined) shown[`${name}_stack`] = value.stack;
  }
  return shown;
}

/** Like pino, this never throws: a log call must not fail because of a nested bigint or a circular value. */
function jsonOf(value: unknown): string {
  try {
    return JSON.stringify(value, (_, inner: unknown) => (typeof inner === "bigint" ? String(inner) : inner));
  } catch {
    return "(not printable)";
  }
}

function valueText(value: unknown): string {
  return typeof value === "string" && /^[^\s"=]+$/.test(value) ? value : jsonOf(value);
}

/** The fields as name=value, without secrets and stack traces. */
export function fieldsText(fields: LogFields): string {
  return Object.entries(presentableFields(fields))
    .filter(([name, value]) => value !== undefined && !name.endsWith("_stack"))
    .map(([name, value]) => `${name}=${valueText(value)}`)
    .join(" ");
}

interface LogEntry {
  readonly level: LogLevel;
  readonly time: string;
  readonly message: string;
  readonly fields: LogFields;
}

/** Formats an entry for a terminal: time, level, message, then the fields as name=value. A stack trace gets lines of its own. */
function formatForTerminal({ level, time, message, fields }: LogEntry, coloured: boolean): string {
  const paint = (colour: string, text: string): string => (coloured ? `${colour}${text}${plain}` : text);
  let text = `${paint(grey, time)} ${paint(levelColours[level], level.padEnd(5))} ${message}`;
  let stacks = "";
  for (const [name, value] of Object.entries(fields)) {
    // Skip the `flags` field, which lists all settings and would fill the screen. `--check` shows them as a table.
    if (value === undefined || (coloured && name === "flags")) continue;
    if (name.endsWith("_stack")) {
      stacks += `\n${String(value).replace(/^/gm, "    ")}`;
      continue;
    }
    text += ` ${paint(grey, `${name}=`)}${valueText(value)}`;
  }
  return `${text}${stacks}\n`;
}

/** Returns a function that formats an entry as a JSON line. */
function jsonFormatter(): (entry: LogEntry) => string {
  let time = "";
  let line = "";
  const logger = pino(
    {
      level: "debug",
      customLevels: { ...levelNumbers },
      useOnlyCustomLevels: true,
      base: null,
      messageKey: "msg",
      timestamp: () => `,"ts":"${time}"`,
      formatters: { level: (label) => ({ level: label }) },
    },
    { write: (text: string) => void (line = text) },
  );
  return (entry) => {
    time = entry.time;
    logger[entry.level](entry.fields, entry.message);
    return line;
  };
}

function entryOf(level: LogLevel, message: string, fields: LogFields = {}): LogEntry {
  return { level, time: new Date().toISOString(), message, fields: presentableFields(fields) };
}

/** Creates a logger that writes to these outputs. */
export function loggerOver(outputs: readonly LogOutput[], options: LogOptions = {}): ProcessLogger {
  const { format = "auto", level: lowestLevel = "info" } = options;
  const formatJson = jsonFormatter();
  const put = (output: LogOutput, entry: LogEntry): void => {
    const asText = format === "console" || (format === "auto" && output.isTerminal);
    // Fields may hold what clients sent, such as user names.
    output.write(printable(asText ? formatForTerminal(entry, output.isTerminal) : formatJson(entry)));
  };
  /** Returns whether the output had lost lines. */
  const reportLosses = (output: LogOutput): boolean => {
    const lost = output.losses?.take();
    if (lost !== undefined) put(output, entryOf("warn", "log lines were lost", { ...lost }));
    return lost !== undefined;
  };
  const write = (level: LogLevel, message: string, fields: LogFields | undefined): void => {
    if (levelNumbers[level] < levelNumbers[lowestLevel]) return;
    const entry = entryOf(level, message, fields);
    for (const output of outputs) {
      put(output, entry);
      reportLosses(output);
    }
  };
  return {
    debug: (message, fields) => write("debug", message, fields),
    info: (message, fields) => write("info", message, fields),
    warn: (message, fields) => write("warn", message, fields),
    error: (message, fields) => write("error", message, fields),
    fatal: (message, fields) => write("fatal", message, fields),
    tellTerminal(text) {
      if (format === "json") return;
      for (const output of outputs) if (output.isTerminal) output.write(text);
    },
    finish() {
      for (const output of outputs) {
        output.finish?.();
        if (reportLosses(output)) output.finish?.();
      }
    },
  };
}

/** A logger that drops everything. */
export const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** The most causes that `OncePerMinute` remembers. This bounds its memory use. */
const causesMax = 1024;

/** Logs a message at most once per minute for each cause, and reports how many were suppressed in between. */
export class OncePerMinute {
  readonly #causes = new Map<string, { sinceMs: number; suppressed: number }>();

  constructor(
    private readonly monotonicMs: () => number = () => performance.now(),
    private readonly intervalMs = 60_000,
  ) {}

  /** Calls `log` at most once per minute for each `cause`. `suppressed` counts the calls skipped since the last one. */
  run(cause: string, log: (suppressed: number) => void): void {
    const nowMs = this.monotonicMs();
    const known = this.#causes.get(cause);
    if (known !== undefined && nowMs - known.sinceMs < this.intervalMs) {
      known.suppressed++;
      return;
    }
    if (known === undefined && this.#causes.size >= causesMax) this.#causes.clear();
    this.#causes.set(cause, { sinceMs: nowMs, suppressed: 0 });
    log(known?.suppressed ?? 0);
  }
}
