/** `keelson restore` prints `ctl restore` as its undo command, so both must write Kubernetes objects in the same way. */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { Write, writeAll } from "../../service/kv/batches";
import { Dependencies, type Dependency } from "../../service/restore/dependencies";
import { isIntact, WriteBack } from "../../service/restore/write-back";
import { storedObjectOf } from "../../values/kubernetes/stored-object";
import { quote } from "../framework/go-text";
import type { Session } from "./session";
import { readAll } from "./steps";

async function isPresent(session: Session, dependency: Dependency): Promise<boolean> {
  const [now] = await readAll(session, [fromBinaryString(dependency.key)], false);
  return isIntact(dependency, now?.value);
}

/** Throws if `value` is a volume that Kubernetes would erase because its claim is missing. */
export async function requireClaim(session: Session, key: Uint8Array, value: Uint8Array): Promise<void> {
  const [name, dependencies] = [toBinaryString(key), new Dependencies()];
  await dependencies.addValue(name, value);
  for (const claim of dependencies.of(name))
    if (!(await isPresent(session, claim)))
      throw new Error(
        `Kubernetes would erase the volume, because its claim ${quote(fromBinaryString(claim.key))} is missing or was replaced; restore the claim first`,
      );
}

export class ObjectUndo {
  /** Whether any of the changes concerns an object. */
  isNeeded = false;
  /** The objects that were not written because their owner or claim is missing. */
  withheld: readonly Uint8Array[] = [];
  readonly #dependencies = new Dependencies();

  constructor(private readonly session: Session) {}

  /** Records a key that is to be changed back from `after` to `before`. */
  async add(key: Uint8Array, before: Uint8Array | undefined, after: Uint8Array | undefined): Promise<void> {
    const name = toBinaryString(key);
    if (before !== undefined) await this.#dependencies.addValue(name, before);
    this.isNeeded ||=
      this.#dependencies.has(name) || (after !== undefined && storedObjectOf(name, after) !== undefined);
  }

  markSkipped(key: Uint8Array): void {
    this.#dependencies.markSkipped(toBinaryString(key));
  }

  readonly write: typeof writeAll = async (writes, commit, tally, onProgress) => {
    const [objects, others] = [new Map<string, Write>(), [] as Write[]];
    for await (const write of writes) {
      const name = toBinaryString(write.key);
      if (this.#dependencies.has(name)) objects.set(name, write);
      else others.push(write);
    }
    const writeBack = new WriteBack({
      dependencies: this.#dependencies,
      commit,
      tally,
      onProgress,
      isPresent: (dependency) => isPresent(this.session, dependency),
    });
    await writeBack.writeObjects([...objects.keys()], (keys) => keys.map((key) => objects.get(key)!));
    await writeBack.writeOthers(others);
    this.withheld = Array.from(writeBack.withheld.keys(), fromBinaryString);
  };
}
