/** Runs a server as a process: sets up its log, systemd notifications and signals, and ends the process. */
import type { ServerOptions } from "../../config/server-options";
import { loggerOver, type LogOutput, OncePerMinute, type ProcessLogger } from "../../base/log";
import { keepNewDirectoryOutOfGit } from "../../base/files/git-exclude";
import type { Server } from "../client-apis";
import { runManagedServer } from "../managed/managed-server";
import { startServer } from "../server";
import { BootstrapError } from "../../bootstrap/choose-bootstrap";
import { LostEntriesError } from "../../consensus/lost-entries";
import { whyNoLibc } from "../../storage/libc";
import { etcdLevel, keelsonVersion } from "../../base/version";
import { exitCleanly, exitWithoutCleanup } from "./exit";
import { exitReasonOf, isFatal } from "./exit-reason";
import { greeting } from "./greeting";
import { openLogOutputs } from "./log-outputs";
import type { StopSignals } from "./stop-signals";
import { supervisorOf } from "./supervisor";
import { openAuditOutput } from "./audit-output";

/** If a graceful shutdown takes longer than this, the process exits with code 1. */
const stopDeadlineMs = 10_000;
/**
 * These signals are ignored, as in etcd. By default they would kill the process without a log line. SIGHUP is not
 * ignored.
 */
const ignoredSignals = ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGXCPU", "SIGIO"] as const;

/**
 * Runs a server until a signal ends the process. `asEtcd` is true when the program was started under the name
 * "etcd". A failed start is then logged at level "fatal", as in etcd.
 */
export async function serve(
  options: ServerOptions,
  warnings: readonly string[],
  asEtcd: boolean,
  signals: StopSignals,
): Promise<void> {
  let log: ProcessLogger;
  let auditOutput: LogOutput | undefined;
  try {
    log = loggerOver(openLogOutputs(options.logOutputs, options.logRotation, options.dataDirectory), {
      level: options.logLevel,
      // etcd logs JSON to terminals too, and its test tools run it on one.
      format: asEtcd && options.logFormat === "auto" ? "json" : options.logFormat,
    });
    auditOutput = openAuditOutput(options);
  } catch (error) {
    process.stderr.write(`keelson: ${describe(error, false)}\n`);
    process.exitCode = 1;
    return;
  }
  const end = (code: number, exit = exitWithoutCleanup): never => {
    auditOutput?.finish?.();
    log.finish();
    return exit(code);
  };
  for (const warning of warnings) log.warn(warning);
  log.info("starting keelson", {
    version: keelsonVersion,
    etcdLevel,
    bun: Bun.version,
    pid: process.pid,
    flags: options.effectiveFlags,
  });
  let beforeFatalExit: ((error: unknown) => void) | undefined;
  const fatal = (error: unknown): never => {
    beforeFatalExit?.(error);
    log.error("exiting because the member's state can no longer be trusted", {
      // An old copy of a disk is not a bug, so a stack trace would only mislead.
      error: describe(error, !(error instanceof LostEntriesError)),
      ...exitReasonOf(error, options),
    });
    return end(1);
  };
  const unhandledErrors = new OncePerMinute();
  const unhandled = (error: unknown): void => {
    if (isFatal(error)) fatal(error);
    unhandledErrors.run(describe(error, false), (suppressed) =>
      log.error("unexpected error in a request or background job; please report it", {
        error: describe(error, true),
        suppressed,
      }),
    );
  };
  process.on("uncaughtException", unhandled);
  process.on("unhandledRejection", unhandled);

  const supervisor = supervisorOf(process.env, (reason) => log.warn("could not notify systemd", { reason }));
  let server: Server | undefined;
  let stopping = false;
  /** Begins to stop the server. Further calls have no effect. */
  const stop = (reason: string, exitCode = 0): void => {
    if (stopping) return;
    stopping = true;
    log.info("stopping", { reason });
    supervisor.stopping();
    if (server === undefined) {
      // The server has not started yet. The next start continues from what is on disk, as after a crash.
      log.info("stopped");
      end(exitCode);
    }
    setTimeout(() => {
      log.warn("shutdown timed out and was aborted");
      end(1);
    }, stopDeadlineMs).unref();
    server?.stop().then(
      () => {
        // Reports lost log lines now, so that "stopped" is the last line.
        log.finish();
        log.info("stopped");
        end(exitCode, exitCleanly);
      },
      (error: unknown) => {
        log.error("shutdown failed", { error: describe(error, true) });
        end(1);
      },
    );
  };
  // Install the signal handlers first, because `startServer` may wait a long time for other members.
  signals.handle((signal) => stop(signal));
  for (const signal of ignoredSignals) process.on(signal, () => {});

  const serving = (started: Server | undefined): void => {
    server = started;
    if (server === undefined) return;
    log.info("ready to serve client requests", { clientUrls: server.clientUrls });
    const { auth, standby } = server.member.state;
    log.tellTerminal(greeting(options, server, auth.enabled, standby.active !== undefined));
    supervisor.ready();
  };
  const ends = {
    auditOutput,
    fatal,
    progressed: () => supervisor.progressed(),
    waitingForKey: (message: string) => supervisor.status(message),
  };
  try {
    const problem = whyNoLibc();
    if (problem !== undefined) throw new Error(problem);
    for (const directory of new Set([options.dataDirectory, options.walDirectory ?? options.dataDirectory]))
      keepNewDirectoryOutOfGit(directory, (line) => log.info(line));
    if (options.managed !== undefined) {
      return await runManagedServer(options, options.managed, log, {
        ...ends,
        serving(started) {
          serving(started);
          supervisor.status(started === undefined ? "Waiting" : "Serving clients");
        },
        waiting: (message) => supervisor.status(`Waiting: ${message}`),
        isStopping: () => stopping,
        beforeFatalExit: (listener) => void (beforeFatalExit = listener),
      });
    }
    const started = await startServer(options, log, {
      ...ends,
      // A member that is removed while it runs exits with 0, as etcd does, so that a supervisor does not restart it.
      removed: () => stop("removed from the cluster"),
      removedEarlier(error) {
        if (!stopping) log[asEtcd ? "fatal" : "error"]("could not start", { error: error.message });
        stop("removed from the cluster", 1);
      },
    });
    serving(started);
  } catch (error) {
    log[asEtcd ? "fatal" : "error"]("could not start", {
      error: describe(error, false),
      ...exitReasonOf(error, options),
    });
    const isMisconfigured = error instanceof BootstrapError;
    // If the log goes only to files, a user at a terminal would otherwise see no message.
    const isUnseen =
      process.stderr.isTTY &&
      !options.logOutputs.some((output) => /^(?:default|stderr|stdout)$/.test(output));
    if (isMisconfigured || isUnseen) process.stderr.write(`keelson: ${describe(error, false)}\n`);
    end(isMisconfigured ? 2 : 1);
  }
}

function describe(error: unknown, withStack: boolean): string {
  if (!(error instanceof Error)) return String(error);
  return withStack ? (error.stack ?? error.message) : error.message;
}
