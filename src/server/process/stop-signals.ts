/**
 * Receives the signals that ask a server to stop. Loading the server's modules takes a while, so the handlers are
 * installed first. Without a handler, PID 1 in a container would ignore the signal, and any other process would exit
 * without a log line.
 */
export class StopSignals {
  #heard: string | undefined;
  #handler: ((signal: string) => void) | undefined;

  constructor() {
    for (const signal of ["SIGTERM", "SIGINT"] as const) process.on(signal, () => this.#hear(signal));
  }

  /** Calls `handler` for each future signal. If a signal has already arrived, also calls `handler` immediately. */
  handle(handler: (signal: string) => void): void {
    this.#handler = handler;
    if (this.#heard !== undefined) handler(this.#heard);
  }

  #hear(signal: string): void {
    this.#heard ??= signal;
    this.#handler?.(signal);
  }
}
