/** Notifies systemd when the service has Type=notify, as described in sd_notify(3). */
import { constants } from "node:os";
import { datagramsTo, type SendDatagram } from "./datagram";

/** The program that started this process and waits for its notifications. */
interface Supervisor {
  /** Reports that a long start is advancing, so that the supervisor extends its start timeout. */
  progressed(): void;
  /** Reports that the server is ready for clients. Also starts the watchdog notifications, if they are configured. */
  ready(): void;
  /** Sets the text that `systemctl status` shows. */
  status(text: string): void;
  stopping(): void;
}

const nobody: Supervisor = { progressed() {}, ready() {}, status() {}, stopping() {} };

/**
 * The delay before a notification is resent because systemd's socket was busy. READY=1 must not be lost, or systemd
 * would stop the service after its start timeout.
 */
const retryDelayMs = 100;

/**
 * How long systemd waits after each report of progress. It has to cover the steps that cannot report any, such as
 * syncing and indexing a database of many gigabytes.
 */
const extensionMs = 300_000;
const extensionIntervalMs = 1_000;
/** systemd drops notifications above 4 KiB. */
const statusCharactersMax = 1_000;

/**
 * Returns the supervisor that NOTIFY_SOCKET names, or a no-op supervisor if the variable is unset. If the socket is
 * unreachable, `report` is called and the server keeps running.
 */
export function supervisorOf(
  environment: Readonly<Record<string, string | undefined>>,
  report: (reason: string) => void,
  connect: (name: string) => SendDatagram = datagramsTo,
): Supervisor {
  const name = environment["NOTIFY_SOCKET"];
  if (name === undefined || !/^[/@]./.test(name)) return nobody;
  let send: SendDatagram;
  try {
    send = connect(name);
  } catch (error) {
    report(String(error));
    return nobody;
  }
  const tell = (state: string): void => {
    const number = send(Buffer.from(state));
    if (number === constants.errno.EAGAIN) setTimeout(tell, retryDelayMs, state);
    else if (number !== 0) report(`could not send ${state} to ${name}: error ${number}`);
  };
  let extendedAtMs = -Infinity;
  let isReady = false;
  return {
    progressed() {
      // Called from code that blocks the event loop, so a timer could not send this. A lost message is sent again at the
      // next call.
      if (performance.now() < extendedAtMs + extensionIntervalMs) return;
      if (send(Buffer.from(`EXTEND_TIMEOUT_USEC=${extensionMs * 1_000}`)) === 0)
        extendedAtMs = performance.now();
    },
    ready() {
      if (isReady) return;
      isReady = true;
      tell("READY=1");
      const intervalMs = watchdogMs(environment, process.pid);
      // Sent from the event loop, so that the watchdog notices when the event loop is blocked.
      if (intervalMs !== undefined)
        setInterval(() => void send(Buffer.from("WATCHDOG=1")), intervalMs / 2).unref();
    },
    status: (text) => tell(`STATUS=${text.replaceAll("\n", " ").slice(0, statusCharactersMax)}`),
    stopping: () => tell("STOPPING=1"),
  };
}

/**
 * The interval in which the watchdog expects a notification. Undefined when no
 * watchdog is set for this process.
 */
export function watchdogMs(
  environment: Readonly<Record<string, string | undefined>>,
  pid: number,
): number | undefined {
  const { WATCHDOG_USEC: microseconds, WATCHDOG_PID: meant } = environment;
  if (microseconds === undefined || !/^[1-9]\d*$/.test(microseconds)) return undefined;
  if (meant !== undefined && meant !== "" && Number(meant) !== pid) return undefined;
  return Number(microseconds) / 1000;
}
