/** Answers /ui/live: checks the viewer's permissions and renders the `<Live>` elements that `live.ts` sends. */
import type { Call } from "../api/call";
import { requestMemory } from "../api/memory-needs";
import { pacedStart } from "../api/paced-starts";
import { ownCall } from "../api/plain-call";
import type { Answer } from "../api/http/answer";
import { rawTarget } from "../api/http/raw-target";
import { Clicks } from "./clicks";
import type { Forwarder } from "./forwarder";
import { type Html, join, type LiveCell } from "./html";
import { liveAnswer, LiveRooms } from "./live";
import { pageMemoryBytes } from "./memory";
import type { PageRequest } from "./page";
import type { Permissions } from "./permissions";
import { Query } from "./query";
import type { Renderer } from "./renderer";
import { findLivePage } from "./routes";
import { Strip, stripTarget } from "./shell";
import type { SignIn } from "./sign-in";
import { utc } from "./time-zone";
import { type ConsoleOptions, stripAgeMsMax, type Visit } from "./visit";

const stripCacheMs = 100;

export class LivePages {
  readonly #rooms: LiveRooms;
  #cachedStrip: { readonly html: Html; readonly atMs: number } | undefined;

  constructor(
    private readonly options: ConsoleOptions,
    private readonly signIn: SignIn,
    private readonly permissions: Permissions,
    private readonly renderer: Renderer,
    forwarder: Forwarder,
  ) {
    this.#rooms = new LiveRooms({
      bootId: options.bootId,
      render: (target, call, origin) => {
        const owner = forwarder.ownerOfPage(target);
        return owner === undefined
          ? this.#render(target, call, origin)
          : forwarder.cells(owner, target, call, origin);
      },
      keepAsking: () => options.services.status.keepAsking(),
    });
  }

  answer(visit: Visit): Promise<Answer> {
    const query = new Query(visit.target.query);
    const url = query.text("page");
    const shown = findLivePage(url ?? "");
    const permitted = (): Call => {
      if (shown !== undefined) this.permissions.check(visit.call, shown.route, url);
      return visit.call;
    };
    return liveAnswer(this.#rooms, query, {
      call: permitted(),
      origin: visit.origin,
      admitAgain: () => this.signIn.authenticate(visit).then(permitted),
      onClose: (listener) => visit.node.onClose(listener),
    });
  }

  /** Renders the `<Live>` elements for a viewer at another member. */
  cellsFor(target: string, call: Call, origin: string): Promise<readonly LiveCell[] | undefined> {
    const shown = findLivePage(target);
    if (shown !== undefined) this.permissions.check(call, shown.route, target);
    return this.#render(target, call, origin);
  }

  stop(): void {
    this.#rooms.stop();
  }

  /** Renders the status bar. It is cached briefly, because all open pages are updated at the same time. */
  #strip(): Html {
    const nowMs = this.options.wallMs();
    if (this.#cachedStrip === undefined || Math.abs(nowMs - this.#cachedStrip.atMs) >= stripCacheMs) {
      const html = Strip({ view: this.options.services.status.view(ownCall), nowMs });
      this.#cachedStrip = { html, atMs: nowMs };
    }
    return this.#cachedStrip.html;
  }

  /** Renders the `<Live>` elements of a page with this caller's permissions. Undefined if the page is not live. */
  async #render(target: string, call: Call, origin: string): Promise<readonly LiveCell[] | undefined> {
    using _polls = this.options.services.status.keepFresh();
    // The status may be stale if no stream is open, which is the case on the first update and for a tab that polls.
    await this.options.services.status.refresh(stripAgeMsMax);
    const strip = this.#strip();
    if (target === stripTarget) return strip.cells;
    const found = findLivePage(target);
    if (found === undefined) return undefined;
    const request: PageRequest = {
      path: found.parameters,
      query: new Query(rawTarget(target)!.query),
      target,
      ...this.renderer.callerFields(call),
      formToken: "",
      newFormId: () => "",
      theme: "system",
      zone: utc,
      origin,
      clicks: async () => new Clicks(),
      nowMs: this.options.wallMs(),
      partial: false,
      requestId: "",
      header: () => undefined,
    };
    const memoryBytes = pageMemoryBytes(found.route, request.query);
    using _memory = await requestMemory.reserve(call, memoryBytes, () => {});
    await pacedStart(call);
    const content = await found.route.render(request);
    if (!("title" in content)) return undefined;
    return join([strip, content.actions, content.body]).cells.map((cell) => ({
      ...cell,
      text: this.permissions.filter(cell.text, request),
    }));
  }
}
