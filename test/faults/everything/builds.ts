/** Which build each machine runs. Members compare their digests, so a mixed cluster checks the AOT compiler. */
import type { ClusterMember } from "../../tools/cluster";
import { type Preloaded, preloaded, preloadedBuild } from "../../tools/preloading";

/** Returns the build under test. If that is an AOT build, the JIT build of this checkout follows. */
export function ensureBuilds(): Preloaded[] {
  const tested = preloaded();
  return tested.compiler === "aot" ? [tested, preloadedBuild("jit")] : [tested];
}

export class Builds {
  readonly #switched = new Set<ClusterMember>();

  constructor(
    readonly all: readonly Preloaded[],
    private readonly seed: number,
  ) {}

  /** The machines alternate. In odd seeds, two of the three founders have the build under test. */
  of(member: ClusterMember): Preloaded {
    return this.all[
      (this.seed + 1 + member.position + Number(this.#switched.has(member))) % this.all.length
    ]!;
  }

  /** Takes effect at the member's next start. */
  switch(member: ClusterMember): void {
    if (!this.#switched.delete(member)) this.#switched.add(member);
  }

  areAllUsedBy(members: readonly ClusterMember[]): boolean {
    return new Set(members.map((member) => this.of(member))).size === this.all.length;
  }
}
