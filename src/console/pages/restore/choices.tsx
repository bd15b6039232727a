/** @jsxImportSource #console */
/** The answers to a question of the restore wizard. Each is a link to the next step. */
import type { IconName } from "../../../../web/icons";
import { Icon } from "../../components/icon";
import type { Child, Html } from "../../html";

export interface Choice {
  readonly text: string;
  readonly href: string;
  readonly icon: IconName;
  /** What follows from this choice. */
  readonly help: Child;
}

export function Choices({ of }: { readonly of: readonly Choice[] }): Html {
  return (
    <ul class="restore-choices">
      {of.map(({ text, href, icon, help }) => (
        <li>
          <Icon name={icon} />
          <div>
            <a href={href}>{text}</a>
            <p>{help}</p>
          </div>
          <Icon name="chevron-right" />
        </li>
      ))}
    </ul>
  );
}
