/** @jsxImportSource #console */
/** Search results for the command palette: pages, actions, members, keys and the manual. */
import { fromBinaryString } from "../../../base/bytes";
import { keyBounds, prefixBounds } from "../../../service/browse/key-scanner";
import type { Answer } from "../../../api/http/answer";
import type { Page, PageRequest } from "../../page";
import { address } from "../../query";
import { plainLine } from "../../../values/visible";
import { searchManual } from "../../search/manual";
import { searchOf as wordSearchOf } from "../../search/matching";
import { findPlaces, type Result } from "../../search/palette";
import { effortMs, scanRevision } from "./following";
import { keyHref, prefixHref, searchOf, searchParameters } from "./list-url";

const keysMax = 7;
const manualHitsMax = 3;

/** Renders the options of the list. `next` is the URL at which an unfinished search continues. */
function options({ requestId }: PageRequest, results: readonly Result[], next?: string): Answer {
  const markup = (
    <>
      {results.map(({ text, href, note }, at) => (
        <li id={`palette-result-${at}`} role="option" data-href={href}>
          {text}
          <small>{note}</small>
        </li>
      ))}
      {/* The id is new each time, so htmx replaces the element and fires "load" again. */}
      {next !== undefined && <li id={`palette-${requestId}`} hidden hx-get={next} hx-trigger="load" />}
    </>
  );
  return { status: 200, headers: {}, body: markup.text };
}

export const paletteResults: Page = {
  path: "/palette",
  memory: "large",
  section: "keys",
  permission: "user",
  async render(request) {
    const {
      services: {
        browser: { scans },
      },
      call,
    } = request;
    const search = searchOf(request.query);
    if (search === undefined) return options(request, findPlaces(request));
    const text = request.query.text("find") ?? "";
    // A search with a slash is meant for keys.
    const words = wordSearchOf(text.includes("/") ? "" : text);
    const results = findPlaces(request, words);
    const typed = fromBinaryString(search.text);
    const exact = scans.stamp(keyBounds(search.text), call);
    if (request.may.read(typed) && exact.revision > 0) {
      const isDeleted = exact.keys === 0;
      results.unshift({
        text: plainLine(typed),
        href: keyHref(typed, isDeleted ? "/history" : ""),
        note: isDeleted ? "Deleted key" : "Key",
      });
    }
    if (scans.stamp(prefixBounds(search.text), call).keys > 1)
      results.push({ text: `Keys under ${plainLine(typed)}`, href: prefixHref(typed), note: "Prefix" });
    const at = scanRevision(request);
    const { items, done } = await scans.search(
      { bounds: prefixBounds(""), search, at, rowsMax: keysMax },
      effortMs(request),
      call,
    );
    for (const key of items
      .filter((item) => item.key !== search.text)
      .map((item) => fromBinaryString(item.key)))
      results.push({ text: plainLine(key), href: keyHref(key), note: "Key" });
    for (const { title, href } of (await searchManual(words)).slice(0, manualHitsMax))
      results.push({ text: title, href, note: "Manual" });
    if (done || items.length === keysMax) return options(request, results);
    return options(request, results, address("/ui/palette", { ...searchParameters(search), scan: at }));
  },
};
