/** Warns about an entered prefix that is valid but probably a mistake. */
import { fromBinaryString } from "../../base/bytes";
import { wildcardWarning } from "../../base/text/wildcard";
import { plainLine } from "../../values/visible";
import type { StoreAccess } from "../page";

/** `prefix` is a binary string. */
export function prefixWarning({ services, call }: StoreAccess, prefix: string): string | undefined {
  const warning = wildcardWarning(prefix);
  if (warning !== undefined || services.space.usage(prefix, call).keys > 0) return warning;
  const space = prefix.endsWith(" ")
    ? " It ends with a space."
    : prefix.startsWith(" ")
      ? " It starts with a space."
      : "";
  return `The prefix "${plainLine(fromBinaryString(prefix), 80)}" currently matches no keys.${space}`;
}
