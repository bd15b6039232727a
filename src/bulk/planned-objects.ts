/** The Kubernetes objects among the keys of a plan. Only a plan that has some is subject to their rules. */
import { Problem } from "../api/http/problem";
import { toBinaryString } from "../base/bytes";
import { countOf } from "../base/text/format";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import type { Write, WriteList } from "../service/kv/batches";
import { mayBeObjectKey } from "../service/write-back/dependencies";
import { requireActive } from "../service/write-back/member-store";
import type { Tally } from "../service/write-back/tally";
import type { Step } from "../service/write-back/step";
import { WriteBack } from "../service/write-back/write-back";
import { storedObjectOf } from "../values/kubernetes/stored-object";
import { PackedWrites } from "./packed-writes";
import type { ServiceAccess } from "./store";

/** Each object takes about a kilobyte while it is written, which must fit into the memory of its request. */
const objectsMax = 50_000;
/** Limits `PlannedObjects.unwritten`. Owners beyond the limit are checked only if their key can be derived from their kind. */
const unwrittenBytesMax = 16 * 1024 * 1024;

export interface PlannedWrites {
  /** `bytes` is the memory that the list occupies. */
  readonly writes: WriteList & { readonly bytes?: number };
  readonly objects?: PlannedObjects | undefined;
}

interface PlannedObjects {
  readonly forecast: Tally;
  /** The objects that the plan leaves out. They may be the owners of others. */
  readonly unwritten: PackedWrites;
}

export function* stepsOf(writes: WriteList, unwritten: Iterable<Write> = []): Generator<Step> {
  for (const write of unwritten) yield { ...write, skip: "kept" };
  yield* writes;
}

/** The number of writes that will be skipped as unsafe for Kubernetes. */
export const withheldOf = ({ writes, objects }: PlannedWrites): number =>
  writes.length - (objects?.forecast.written ?? writes.length);

const isObject = (key: Uint8Array | undefined, value: Uint8Array | undefined): boolean =>
  key !== undefined &&
  value !== undefined &&
  mayBeObjectKey(key) &&
  storedObjectOf(toBinaryString(key), value) !== undefined;

export class FoundObjects {
  readonly #unwritten = new PackedWrites();
  #written = 0;

  add({ key, value, source }: Omit<Write, "base">, current: KeyValue | undefined, isWritten: boolean): void {
    if (!isWritten) {
      const isKept = this.#unwritten.length < objectsMax && this.#unwritten.bytes < unwrittenBytesMax;
      if (isKept && isObject(key, value)) this.#unwritten.push({ key, value, base: 0n });
    } else if (isObject(key, value) || isObject(key, current?.value) || isObject(source?.key, value))
      this.#written++;
    if (this.#written > objectsMax)
      throw new Problem(
        "too-large",
        `This operation is limited to ${countOf(objectsMax)} Kubernetes objects.`,
        {
          fix: "Split it into smaller parts, such as one per namespace.",
        },
      );
  }

  async planned({ services, call }: ServiceAccess, writes: WriteList): Promise<PlannedObjects | undefined> {
    if (this.#written === 0) return undefined;
    const run = new WriteBack(services.browser.storeOf(call), { checkpoint: () => requireActive(call) });
    return { forecast: await run.forecast(stepsOf(writes, this.#unwritten)), unwritten: this.#unwritten };
  }
}
