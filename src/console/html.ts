/**
 * HTML markup as a type. Only {@link Html}, which JSX creates, is written as markup. All other text is
 * escaped. So text cannot become markup by accident.
 */

/** The DOM id and inner HTML of a `<Live>` element, which is updated while the page is open. */
export interface LiveCell {
  readonly id: string;
  readonly text: string;
}

const noCells: readonly LiveCell[] = [];

/** Rendered markup, and the parts of it (`<Live>` elements) that are updated while the page is open. */
export class Html {
  constructor(
    readonly text: string,
    readonly cells: readonly LiveCell[] = noCells,
  ) {}

  toString(): string {
    return this.text;
  }
}

/** Anything that can be a child of an element. Booleans, null and undefined write nothing. */
export type Child = Html | string | number | bigint | boolean | null | undefined | readonly Child[];

/**
 * Escapes text for use between tags and in quoted attributes. NUL is not allowed in HTML and becomes U+FFFD.
 */
export function escapeText(text: string): string {
  if (!/[&<>"'\0]/.test(text)) return text;
  return Bun.escapeHTML(text).replaceAll("&#x27;", "&#39;").replaceAll("\0", "\u{fffd}");
}

/** The value of a `class` attribute. Names that are false or undefined are left out. */
export function classNames(...names: readonly (string | false | undefined)[]): string {
  return names.filter(Boolean).join(" ");
}

/** Joins children to one piece of markup. */
export function join(children: Child): Html {
  const cells: LiveCell[] = [];
  const text = textOf(children, cells);
  return new Html(text, cells.length === 0 ? noCells : cells);
}

function textOf(child: Child, cells: LiveCell[]): string {
  if (typeof child === "string") return escapeText(child);
  if (child instanceof Html) {
    if (child.cells.length > 0) cells.push(...child.cells);
    return child.text;
  }
  if (Array.isArray(child)) {
    let text = "";
    for (const one of child as readonly Child[]) text += textOf(one, cells);
    return text;
  }
  if (typeof child === "number" || typeof child === "bigint") return String(child);
  return "";
}
