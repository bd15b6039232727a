/** Keys and values like those of a large Kubernetes cluster. Each is a function of the seed, an index and a version. */
import { customResource, type Draft, node, pod } from "./kinds";
import { FastRandom, nameAlphabet, suffixLength, Template } from "./template";
import { Vocabulary } from "./vocabulary";

interface ObjectOptions {
  /** The mean size, from 4,000 (the default) to 100,000. The sizes of workloads differ by up to a quarter of it. */
  readonly valueBytes?: number;
  /** The kind of all objects. By default kinds are mixed. */
  readonly kind?: (vocabulary: Vocabulary) => Draft;
  /** By default, as many as have 8 MB of templates. */
  readonly workloads?: number;
  /** Whether all values are encrypted secrets. By default every tenth is. */
  readonly incompressible?: boolean;
  /**
   * The share of each value that is overwritten with random bytes, like the certificates and encrypted fields of real
   * objects. Defaults to 0.25. Use 0 to get valid protobuf and JSON values.
   */
  readonly randomShare?: number;
  readonly seed?: number;
}

interface Workload {
  readonly keyPrefix: Buffer;
  readonly valueBytes: number;
  /** Secrets have none. */
  readonly template?: Template;
}

/** The templates of all workloads together: much more than a dictionary or the window of a fast compressor holds. */
const templateBytes = 8e6;
const kinds = [pod, pod, customResource, pod, pod, node, pod, customResource, pod, customResource];
const suffixCount = nameAlphabet.length ** suffixLength;
const secretPrefix = Buffer.from("k8s:enc:aescbc:v1:key1:");

export class KubernetesObjects {
  /** Up to this index, all keys differ. */
  static readonly countMax = suffixCount;
  readonly #seed: number;
  readonly #meanBytes: number;
  readonly #workloadCount: number;
  /** The second half are those of secrets. */
  readonly #workloads: (Workload | undefined)[];
  readonly #random = new FastRandom();
  readonly #suffix = new Uint8Array(suffixLength);

  constructor(private readonly options: ObjectOptions) {
    this.#meanBytes = options.valueBytes ?? 4_000;
    if (!(this.#meanBytes >= 4_000 && this.#meanBytes <= 100_000)) {
      throw new RangeError(`objects have 4,000 to 100,000 bytes, not ${options.valueBytes}`);
    }
    this.#seed = options.seed ?? 1;
    this.#workloadCount = options.workloads ?? Math.round(templateBytes / this.#meanBytes);
    this.#workloads = Array.from({ length: 2 * this.#workloadCount });
  }

  /** Builds all templates. Otherwise each is built at its first use, which would disturb a measurement. */
  prepare(): this {
    for (let number = 0; number < this.#workloadCount; number++) {
      this.#workload(number + this.#workloadCount);
      if (!this.options.incompressible) this.#workload(number);
    }
    return this;
  }

  /** The order of the keys is unrelated to the order of their indexes. */
  key(index: number): Buffer {
    const key = Buffer.allocUnsafe(this.keyBytes(index));
    this.writeKey(index, key, 0);
    return key;
  }

  /** The versions of an object have the same size. They differ in times, some ids and their random bytes. */
  value(index: number, version = 0): Buffer {
    const value = Buffer.allocUnsafe(this.valueBytes(index));
    this.writeValue(index, version, value, 0);
    return value;
  }

  keyBytes(index: number): number {
    return this.#workloadOf(index).keyPrefix.length + suffixLength;
  }

  valueBytes(index: number): number {
    return this.#workloadOf(index).valueBytes;
  }

  writeKey(index: number, target: Uint8Array, offset: number): void {
    const { keyPrefix } = this.#workloadOf(index);
    target.set(keyPrefix, offset);
    target.set(this.#suffixOf(index), offset + keyPrefix.length);
  }

  writeValue(index: number, version: number, target: Uint8Array, offset: number): void {
    const { template, valueBytes } = this.#workloadOf(index);
    let randomBytes = valueBytes - secretPrefix.length;
    if (template === undefined) target.set(secretPrefix, offset);
    else {
      template.write(target, offset, this.#suffixOf(index), this.#seed, index, version);
      randomBytes = 4 * Math.round((valueBytes * (this.options.randomShare ?? 0.25)) / 4);
    }
    const random = this.#random;
    random.seed(this.#seed, index, version);
    const view = new DataView(target.buffer, target.byteOffset + offset, valueBytes);
    for (let at = valueBytes - randomBytes; at < valueBytes; at += 4) view.setInt32(at, random.next(), true);
  }

  #suffixOf(index: number): Uint8Array {
    // The factor has no divisor in common with the count, so this is a permutation.
    let rest = (index * 8_868_113 + 1_234_567) % suffixCount;
    for (let at = 0; at < suffixLength; at++, rest = Math.floor(rest / nameAlphabet.length)) {
      this.#suffix[at] = nameAlphabet.charCodeAt(rest % nameAlphabet.length);
    }
    return this.#suffix;
  }

  #workloadOf(index: number): Workload {
    let hash = Math.imul(index ^ (index >>> 15) ^ this.#seed, 0x2c1b3c6d);
    hash = Math.imul(hash ^ (hash >>> 13), 0x297a2d39);
    const uniform = ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32;
    // Some workloads have many more replicas than others: at 4 KB, the largest has 0.6 % of all objects.
    const number = Math.floor(uniform * Math.sqrt(uniform) * this.#workloadCount);
    const isSecret = this.options.incompressible || (this.options.kind === undefined && index % 10 === 9);
    return this.#workload(isSecret ? number + this.#workloadCount : number);
  }

  #workload(number: number): Workload {
    return (this.#workloads[number] ??= this.#build(number));
  }

  #build(number: number): Workload {
    const vocabulary = new Vocabulary(this.#seed * 2 * this.#workloadCount + number);
    const wantedBytes = Math.round(this.#meanBytes * (0.75 + ((number * 0.618034) % 1) / 2));
    if (number >= this.#workloadCount) {
      return {
        keyPrefix: Buffer.from(`/registry/secrets/${vocabulary.phrase(2)}/${vocabulary.phrase(2)}-`),
        valueBytes: secretPrefix.length + 16 * Math.round((wantedBytes - secretPrefix.length) / 16),
      };
    }
    const draft = (this.options.kind ?? kinds[number % kinds.length]!)(vocabulary);
    let bytes = draft.encode("").length;
    while (draft.grow !== undefined && bytes < wantedBytes - 140) bytes += draft.grow();
    const text = draft.encode(vocabulary.sharedHex(64));
    const template = new Template(text, vocabulary.placeholders);
    return { keyPrefix: Buffer.from(draft.keyPrefix), valueBytes: template.length, template };
  }
}
