/** @jsxImportSource #console */
/** A row of links of which one is chosen, such as the range of time of a page. */
import type { Html } from "../html";

interface Choice {
  readonly text: string;
  readonly href: string;
  readonly chosen: boolean;
}

export function ChoiceLinks({ label, of }: { readonly label: string; readonly of: readonly Choice[] }): Html {
  return (
    <nav class="choice-links" aria-label={label}>
      {of.map(({ text, href, chosen }) => (
        <a href={href} aria-current={chosen ? "true" : undefined}>
          {text}
        </a>
      ))}
    </nav>
  );
}
