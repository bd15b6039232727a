/** @jsxImportSource #console */
/** Icons of the Lucide set, from one SVG file. */
import type { IconName } from "../../../web/icons";
import { assetPaths } from "../assets";
import { classNames, type Html } from "../html";

/** Renders an icon. Icons are decorative, so they are hidden from screen readers. */
export function Icon({ name, class: more }: { readonly name: IconName; readonly class?: string }): Html {
  return (
    <svg class={classNames("icon", more)} aria-hidden="true">
      <use href={`${assetPaths.icons}#${name}`} />
    </svg>
  );
}
