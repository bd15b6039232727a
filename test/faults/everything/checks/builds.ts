/** Shows that a comparison of digests involved both builds. `alarms.ts` reports any difference. */
import { compilerOf } from "../../../tools/executable";
import type { World } from "../world";

/** Call this when every member has just verified its history and its stored state against the others. */
export function checkBuildsCompared({ journal, members }: World): void {
  if (members.builds.all.length === 1) return;
  const compilers = members.serving.map(({ server }) => compilerOf(`/proc/${server!.pid}/exe`));
  const text = members.serving.map(({ name }, at) => `${name} (${compilers[at]})`).join(", ");
  journal.note(`equal digests: ${text}`);
  const isMixed = compilers.includes("aot") && compilers.includes("jit");
  journal.check("AOT and JIT members agree", isMixed ? [] : [`only ${text} were compared`]);
}
