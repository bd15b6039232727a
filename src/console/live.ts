/**
 * Updates open pages through server-sent events. A "room" is the set of browser tabs with the same user, origin and
 * URL. A "cell" is a `<Live>` element. Once per second, each room's page is rendered with its user's permissions. The
 * changed cells are then sent in one event, as `hx-partial` elements.
 */
import { QuotaError } from "../base/errors";
import { type PoolUsage, SharedPool } from "../base/domain/shared-pool";
import type { Answer, BodyWriter } from "../api/http/answer";
import { Problem, problemOf } from "../api/http/problem";
import { pageHeaders, securityHeaders } from "./headers";
import { escapeText, type LiveCell } from "./html";
import type { Query } from "./query";
import type { Call } from "../api/call";

export const livePath = "/live";
const paceMs = 1_000;
/** Limits on the number of open rooms, and on the number of viewers in all rooms together. */
const roomPool = new SharedPool("consoleStreams", 128);
const watcherPool = new SharedPool("consoleStreams", 512);
const targetCharactersMax = 2_048;

interface LiveOptions {
  /** Identifies this run of the process. When it changes, open pages know that the server was restarted. */
  readonly bootId: string;
  /** Renders the `<Live>` elements of the page at the URL `target`. Undefined if that page has none. */
  render(target: string, call: Call, origin: string): Promise<readonly LiveCell[] | undefined>;
  /** Polls the status of all members until the returned function is called. */
  keepAsking(): () => void;
}

/** A browser tab that has a page open and receives its updates. */
interface Viewer {
  readonly call: Call;
  /** The browser's origin. The commands that the page shows use it as their endpoint. */
  readonly origin: string;
  /** Authenticates the viewer again. Throws when the session has ended or the page is no longer permitted. */
  admitAgain(): Promise<Call>;
  onClose(listener: () => void): void;
}

interface Watcher {
  readonly viewer: Viewer;
  readonly writer: BodyWriter;
  /** Whether the viewer has missed updates. If so, its next update has all `<Live>` elements, changed or not. */
  behind: boolean;
  /** Whether the connection cannot take more data at the moment. */
  blocked: boolean;
  end(): void;
}

class Room {
  readonly watchers = new Set<Watcher>();
  cells = new Map<string, string>();
  rendering: Promise<void> | undefined;

  constructor(
    readonly target: string,
    readonly user: string,
    readonly origin: string,
  ) {}
}

function partial(id: string, text: string): string {
  return `<hx-partial hx-target="#${escapeText(id)}" hx-swap="innerMorph">${text}</hx-partial>`;
}

function event(data: string, name?: string): string {
  const lines = data.split("\n").map((line) => `data: ${line}`);
  return `${name === undefined ? "" : `event: ${name}\n`}${lines.join("\n")}\n\n`;
}

function checkPool(pool: SharedPool, user: string, usage: PoolUsage): void {
  if (pool.admits(usage)) return;
  const breach = pool.breachOf(user, usage);
  throw breach === undefined
    ? new Problem("too-many-requests", "Too many console pages are open.")
    : problemOf(new QuotaError(breach), { fix: "Close some browser tabs." });
}

export class LiveRooms {
  readonly #rooms = new Map<string, Room>();
  #watchers = 0;
  #timer: ReturnType<typeof setInterval> | undefined;
  #release: (() => void) | undefined;
  #stopped = false;

  constructor(private readonly options: LiveOptions) {}

  /** Renders a page's `<Live>` elements once, for browsers that cannot keep a connection open. May throw a Problem. */
  async once(target: string, { call, origin }: Viewer): Promise<string> {
    const cells = await this.options.render(target, call, origin);
    if (cells === undefined) throw new Problem("not-found", "This page has no live updates.");
    return cells.map(({ id, text }) => partial(id, text)).join("");
  }

  /**
   * Admits a viewer, or throws a Problem. Returns a function that streams the page's changes to `writer` until the
   * connection closes or the server stops.
   */
  async enter(target: string, viewer: Viewer): Promise<(writer: BodyWriter) => Promise<void>> {
    if (this.#stopped) throw new Problem("unavailable", "The server is shutting down.");
    const { kind, user, subject } = viewer.call.caller;
    const name = JSON.stringify([target, viewer.origin, kind, user, subject]);
    const known = this.#rooms.get(name);
    const own = [...this.#rooms.values()].filter((room) => room.user === user);
    const ownWatchers = own.reduce((sum, { watchers }) => sum + watchers.size, 0);
    checkPool(watcherPool, user, { total: this.#watchers, own: ownWatchers });
    if (known === undefined) checkPool(roomPool, user, { total: this.#rooms.size, own: own.length });
    const room = known ?? new Room(target, user, viewer.origin);
    if (known === undefined) {
      if (
        target.length > targetCharactersMax ||
        (await this.options.render(target, viewer.call, viewer.origin)) === undefined
      ) {
        throw new Problem("not-found", "This page has no live updates.");
      }
    }
    return async (writer) => {
      if (this.#stopped) return;
      await new Promise<void>((resolve) => {
        const end = (): void => {
          this.#leave(name, watcher);
          resolve();
        };
        const watcher: Watcher = { viewer, writer, behind: true, blocked: false, end };
        this.#rooms.set(name, this.#rooms.get(name) ?? room);
        this.#rooms.get(name)!.watchers.add(watcher);
        this.#watchers++;
        this.#run();
        viewer.onClose(end);
        writer.write(event(this.options.bootId, "boot"));
        void this.#update(this.#rooms.get(name)!);
      });
    };
  }

  #leave(name: string, watcher: Watcher): void {
    const room = this.#rooms.get(name);
    if (room?.watchers.delete(watcher) !== true) return;
    this.#watchers--;
    if (room.watchers.size === 0) this.#rooms.delete(name);
    if (this.#rooms.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#release?.();
    this.#release = undefined;
  }

  #run(): void {
    if (this.#timer !== undefined) return;
    this.#release = this.options.keepAsking();
    this.#timer = setInterval(() => {
      for (const room of this.#rooms.values()) void this.#update(room);
    }, paceMs);
  }

  #update(room: Room): Promise<void> {
    room.rendering ??= this.#render(room)
      // An open stream cannot report the error, so close the streams. Browsers reconnect and get an error response.
      .catch(() => room.watchers.forEach((watcher) => watcher.end()))
      .finally(() => {
        room.rendering = undefined;
      });
    return room.rendering;
  }

  async #render(room: Room): Promise<void> {
    let call: Call | undefined;
    for (const watcher of room.watchers) {
      try {
        call = await watcher.viewer.admitAgain();
      } catch {
        watcher.end();
      }
    }
    if (call === undefined) return;
    const cells = (await this.options.render(room.target, call, room.origin)) ?? [];
    const before = room.cells;
    room.cells = new Map(cells.map(({ id, text }) => [id, text]));
    let all: string | undefined;
    let changed = "";
    for (const { id, text } of cells) if (before.get(id) !== text) changed += partial(id, text);
    for (const watcher of room.watchers) {
      const { writer } = watcher;
      if (writer.over || watcher.blocked) continue;
      // A viewer that is new, or was skipped while its connection was full, gets all cells instead of only the changes.
      const text = watcher.behind
        ? (all ??= cells.map((cell) => partial(cell.id, cell.text)).join(""))
        : changed;
      const sent = text === "" ? event("", "beat") : event(text) + event("", "beat");
      watcher.behind = false;
      if (writer.write(sent)) continue;
      watcher.blocked = true;
      watcher.behind = true;
      void writer.drained().then(() => {
        watcher.blocked = false;
      });
    }
  }

  /** Ends all streams. No new ones are accepted. */
  stop(): void {
    this.#stopped = true;
    for (const room of this.#rooms.values()) for (const watcher of room.watchers) watcher.end();
  }
}

/**
 * Answers a request for live updates with an event stream. With `?once`, returns just the current cells instead. Throws
 * Problems.
 */
export async function liveAnswer(rooms: LiveRooms, query: Query, viewer: Viewer): Promise<Answer> {
  const target = query.text("page") ?? "";
  if (query.has("once")) return { status: 200, headers: pageHeaders, body: await rooms.once(target, viewer) };
  return {
    status: 200,
    headers: {
      ...securityHeaders,
      "content-type": "text/event-stream",
      "cache-control": "no-store",
      "x-accel-buffering": "no",
    },
    body: await rooms.enter(target, viewer),
  };
}
