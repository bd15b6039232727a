/** @jsxImportSource #console */
/** A row of links that work like radio buttons, for example to choose a time range. */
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
