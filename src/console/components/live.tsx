/** @jsxImportSource #console */
/** Marks the parts of a page that are updated once per second. The page must set `live: true`. */
import { type Child, Html, join } from "../html";
import { jsx } from "../jsx-runtime";

/**
 * An element that is updated while the page is open. `id` must be unique on the page. One rendering is sent to several
 * sessions, so the content must not have forms or CSRF tokens.
 */
export function Live({
  id,
  as = "span",
  class: more,
  still,
  children,
}: {
  readonly id: string;
  readonly as?: "span" | "div" | "tbody" | "ul" | "ol" | "p" | "g";
  readonly class?: string;
  /** Turns off the highlighting of changes. Use it for content that changes constantly, such as an elapsed time. */
  readonly still?: boolean;
  readonly children?: Child;
}): Html {
  const inside = new Html(join(children).text);
  const element = jsx(as, {
    id: `live-${id}`,
    class: more,
    "data-live": true,
    "data-still": still,
    children: inside,
  });
  return new Html(element.text, [{ id: `live-${id}`, text: inside.text }]);
}
