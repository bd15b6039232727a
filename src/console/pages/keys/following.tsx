/** @jsxImportSource #console */
/**
 * Keeps key pages up to date without rendering them every second. The server pushes only a "stamp": the newest revision
 * and the key count of the range shown. When the stamp changes, htmx requests the page again and morphs the elements
 * that have a `data-part` attribute and an id. Morphing preserves focus and scroll positions. Check boxes and radio
 * buttons inside need an id, or their state could pass to another row.
 */
import { toBinaryString } from "../../../base/bytes";
import { plural } from "../../../base/text/format";
import { type Bounds, keyBounds, prefixBounds, type Progress } from "../../../service/browse/key-scanner";
import { Live } from "../../components/live";
import { Meter } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { parameter, prefixOf, withParameters } from "./list-url";
import { RollbackBanner } from "../rollbacks";

/** The attributes of an element that updates the page's parts from `url`. */
export function updatesParts(url: string, trigger: string): Record<string, string> {
  return {
    "hx-get": url,
    "hx-trigger": trigger,
    "hx-sync": "drop",
    "hx-swap": "none",
    "hx-select-oob": "[data-part]:outerMorph,#page-actions:outerMorph",
  };
}

/** The range of all keys with this prefix. With `exact`, the range contains only the key equal to `prefix`. */
export function boundsOf(prefix: Uint8Array, exact = false): Bounds {
  return (exact ? keyBounds : prefixBounds)(toBinaryString(prefix));
}

/** The URL of a small page that reports when these keys last changed. Key pages subscribe to it to notice changes. */
export function stampHref(prefix: Uint8Array, exact = false): string | undefined {
  const href = address("/ui/keys/stamp", { ...parameter("prefix", prefix), exact });
  // `console/live.ts` rejects very long URLs. So a page with a very long key or prefix gets no live updates.
  return href.length > 2_000 ? undefined : href;
}

function stampOf({ services, call }: PageRequest, bounds: Bounds): string {
  const { revision, keys } = services.browser.scans.stamp(bounds, call);
  return `${revision} ${keys}`;
}

export function Stamp({ request, bounds }: { readonly request: PageRequest; readonly bounds: Bounds }): Html {
  // The stream sends a stamp only when it changes, so an older response must not overwrite it.
  return (
    <span hidden hx-morph-skip>
      <Live id="stamp" still>
        {stampOf(request, bounds)}
      </Live>
    </span>
  );
}

export const stampPage: Page = {
  path: "/keys/stamp",
  memory: "small",
  section: "keys",
  permission: "user",
  live: true,
  render(request) {
    const [prefix, exact] = [prefixOf(request.query), request.query.has("exact")];
    return {
      title: "Last change",
      body: (
        <>
          <Stamp request={request} bounds={boundsOf(prefix, exact)} />
          {exact && <RollbackBanner request={request} keyBytes={prefix} />}
        </>
      ),
    };
  },
};

/**
 * Shows the revision at which the page was read, and a refresh link. If `follows` is true, refreshing is automatic;
 * `keys.client.js` lets a poll through only when the stamp has changed.
 */
export function ShownRevision({
  request,
  bounds,
  revision,
  href,
  follows = true,
}: {
  readonly request: PageRequest;
  readonly bounds: Bounds;
  readonly revision: number;
  readonly href: string;
  readonly follows?: boolean;
}): Html {
  return (
    <span
      id="shown-revision"
      class="shown-revision"
      data-revision={revision}
      data-stamp={stampOf(request, bounds)}
      {...(follows ? updatesParts(href, "every 200ms") : {})}
    >
      {`At revision ${revision}`}
      <span class="moved"> (out of date).</span>
      <a href={href}>Refresh</a>
      <Stamp request={request} bounds={bounds} />
    </span>
  );
}

/** How long one HTTP request may spend scanning keys. The first request gets less time, so the page appears quickly. */
export function effortMs({ query }: PageRequest): number {
  return query.has("scan") ? 400 : 20;
}

/**
 * The revision at which to scan keys. A scan in progress carries its revision in `?scan=`. The current revision is used
 * if `?scan=` is absent, or names a compacted or future revision.
 */
export function scanRevision({ query, services: { store } }: PageRequest): number {
  const revision = query.number("scan") ?? store.revision;
  return revision < store.compactedRevision || revision > store.revision ? store.revision : revision;
}

/** Shows the progress of a scan and continues it automatically, even without JavaScript. */
export function Scanning({
  request,
  progress,
  href,
  revision,
}: {
  readonly request: PageRequest;
  readonly progress: Progress & { readonly keysRead?: number };
  readonly href: string;
  readonly revision: number;
}): Html {
  if (progress.done) return <></>;
  const next = withParameters(href, { scan: revision });
  const { share, keysRead } = progress;
  const text =
    keysRead === undefined
      ? `${Math.floor(share * 100)} % of keys scanned`
      : `${plural(keysRead, "key")} compared so far`;
  // The id is new each time, so htmx replaces the element and fires "load" again. The interval retries after a failure.
  return (
    <span
      id={`scan-${request.requestId}`}
      class="scanning"
      data-fallback={next}
      {...updatesParts(next, "load, every 2s")}
    >
      {keysRead === undefined && <Meter share={share} label={text} />}
      {text}
      <a class="without-script" href={next}>
        Continue
      </a>
      {/* Browsers would obey this in a fragment that htmx inserts. */}
      {!request.partial && (
        <noscript>
          <meta http-equiv="refresh" content={`0; url=${next}`} />
        </noscript>
      )}
    </span>
  );
}

/** The placeholder page that is shown until a scan has finished. */
export function scanningContent(title: string, scanning: Parameters<typeof Scanning>[0]): PageContent {
  return {
    title,
    body: (
      <p id="scan-placeholder" data-part>
        <Scanning {...scanning} />
      </p>
    ),
  };
}
