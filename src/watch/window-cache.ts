/**
 * Keeps the windows that were last read from history for each group. Watchers of a group rarely need a window at the
 * same time: their clients reconnect one after the other, and their streams pause and resume independently.
 */
import type { Revision } from "../base/ids";
import { cachedWindowsBytesMax, windowOverheadBytes } from "./bounds";
import type { ScanWindow } from "./collect";
import type { Group } from "./stream";

export class WindowCache {
  /** The least recently used window is first. */
  readonly #windows = new Map<ScanWindow, { readonly group: Group; bytes: number }>();
  readonly #byGroup = new Map<Group, Set<ScanWindow>>();
  /** The window that was returned or added last. Serving it may load previous values, so {@link trim} measures it. */
  #inUse: ScanWindow | undefined;
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#windows.size === 0;
  }

  /** Returns the group's window that contains revision `from` and reaches furthest. */
  find(group: Group, from: Revision): ScanWindow | undefined {
    let best: ScanWindow | undefined;
    for (const window of this.#byGroup.get(group) ?? [])
      if (window.from <= from && window.next > (best?.next ?? from)) best = window;
    if (best === undefined) return undefined;
    const kept = this.#windows.get(best)!;
    this.#windows.delete(best);
    this.#windows.set(best, kept);
    return (this.#inUse = best);
  }

  add(group: Group, window: ScanWindow): void {
    this.#windows.set(window, { group, bytes: 0 });
    this.#byGroup.set(group, (this.#byGroup.get(group) ?? new Set()).add(window));
    this.#inUse = window;
  }

  /** Drops the least recently used windows until the rest is within the limit. Call it after serving a window. */
  trim(): void {
    const used = this.#inUse && this.#windows.get(this.#inUse);
    if (used === undefined) return;
    this.#bytes -= used.bytes;
    used.bytes = this.#inUse!.entries.reduce((sum, { bytes }) => sum + bytes, windowOverheadBytes);
    this.#bytes += used.bytes;
    for (const [window, { group, bytes }] of this.#windows) {
      if (this.#bytes <= cachedWindowsBytesMax) return;
      this.#bytes -= bytes;
      this.#windows.delete(window);
      if (window === this.#inUse) this.#inUse = undefined;
      const ofGroup = this.#byGroup.get(group)!;
      if (ofGroup.delete(window) && ofGroup.size === 0) this.#byGroup.delete(group);
    }
  }

  clear(): void {
    this.#windows.clear();
    this.#byGroup.clear();
    this.#inUse = undefined;
    this.#bytes = 0;
  }
}
