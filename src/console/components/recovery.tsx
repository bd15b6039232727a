/** @jsxImportSource #console */
/** The parts of a page about an outage: the safest next step and, set apart from it, the destructive one. */
import type { Child, Html } from "../html";
import { Disclosure } from "./boxes";
import { Icon } from "./icon";
import { Prose, ProseParagraph } from "./prose";

export function Instructions({ of }: { readonly of: readonly string[] }): Html {
  if (of.length === 1) return <ProseParagraph text={of[0]!} />;
  return (
    <ol>
      {of.map((text) => (
        <li>
          <Prose text={text} />
        </li>
      ))}
    </ol>
  );
}

export function NextStep({ children }: { readonly children?: Child }): Html {
  return (
    <section class="panel remedy next-step">
      <h2>
        <Icon name="arrow-right" />
        Safest next step
      </h2>
      {children}
    </section>
  );
}

/** The instructions are collapsed, so that nobody follows them before reading what they cost. */
export function LastResort({
  title,
  risk,
  children,
}: {
  readonly title: string;
  readonly risk: string;
  readonly children?: Child;
}): Html {
  return (
    <section class="panel remedy last-resort">
      <h2>
        <Icon name="triangle-alert" />
        Last resort: {title}
      </h2>
      <p>{risk}</p>
      <Disclosure summary="Show the steps">{children}</Disclosure>
    </section>
  );
}
