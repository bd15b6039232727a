/**
 * A cancellation flag with listeners. Every gRPC call has one, so it must be cheap to create: the array is only
 * allocated for the first listener.
 */
export class Cancelable {
  canceled = false;
  #listeners: (() => void)[] | undefined;

  /** Calls `listener` once when this is canceled, or immediately if it already is. */
  onCancel(listener: () => void): void {
    if (this.canceled) listener();
    else if (this.#listeners === undefined) this.#listeners = [listener];
    else this.#listeners.push(listener);
  }

  /** Calls all listeners. Does nothing the second time. */
  cancel(): void {
    if (this.canceled) return;
    this.canceled = true;
    const listeners = this.#listeners;
    this.#listeners = undefined;
    if (listeners === undefined) return;
    for (const listener of listeners) {
      try {
        listener();
      } catch (error) {
        this.listenerFailed(error);
      }
    }
  }

  /**
   * Called when a listener throws. The other listeners still run. By default, this rethrows the error as an uncaught
   * exception, which ends the process.
   */
  protected listenerFailed(error: unknown): void {
    queueMicrotask(() => {
      throw error;
    });
  }
}
