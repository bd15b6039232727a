import { attempt } from "../../base/attempt";
import { rawTarget } from "../../api/http/raw-target";

/** Like {@link rawTarget}, but with the path decoded to text. Undefined when the path cannot be decoded. */
export function splitTarget(target: string): { path: string; query: string } | undefined {
  const raw = rawTarget(target);
  if (raw?.path.includes("%") !== true) return raw;
  return attempt(() => ({ ...raw, path: decodeURIComponent(raw.path) }));
}
