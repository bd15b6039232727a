/** @jsxImportSource #console */
/** Icons of the Lucide set, from one SVG file. */
import type { IconName } from "../../../web/icons";
import { assetPaths } from "../assets";
import type { Html } from "../html";

/** Renders an icon. Without a `label`, the icon counts as decorative and is hidden from screen readers. */
export function Icon({
  name,
  label,
  class: more,
}: {
  readonly name: IconName;
  readonly label?: string;
  readonly class?: string;
}): Html {
  const classes = more === undefined ? "icon" : `icon ${more}`;
  const use = <use href={`${assetPaths.icons}#${name}`} />;
  return label === undefined ? (
    <svg class={classes} aria-hidden="true">
      {use}
    </svg>
  ) : (
    <svg class={classes} role="img" aria-label={label}>
      {use}
    </svg>
  );
}
