/** Reads the values of a setup, from a YAML file or from the JSON of a request. Errors say where the value is. */
import { nearestName } from "../../config/nearest";
import { shownKey } from "../../config/yaml-file";

/** An invalid setup. The message names the place and the fix, and never contains a password. */
export class BadSetup extends Error {
  override readonly name = "BadSetup";
}

/** Gives access to the nodes of a document. The functions return undefined if the node is of another type. */
export interface Source {
  entries(
    node: unknown,
  ): readonly { readonly name: string; readonly key: unknown; readonly value: unknown }[] | undefined;
  items(node: unknown): readonly unknown[] | undefined;
  text(node: unknown): string | undefined;
  isNull(node: unknown): boolean;
  /** Such as "apply.yaml:3". Undefined if the document has no lines. */
  placeOf(node: unknown): string | undefined;
}

export const jsonSource: Source = {
  entries: (node) =>
    typeof node === "object" && node !== null && !Array.isArray(node)
      ? Object.entries(node).map(([name, value]) => ({ name, key: name, value }))
      : undefined,
  items: (node) => (Array.isArray(node) ? node : undefined),
  text: (node) => (["string", "boolean", "number"].includes(typeof node) ? String(node) : undefined),
  isNull: (node) => node === null || node === undefined,
  placeOf: () => undefined,
};

const nameBytesMax = 256;

export class Field {
  constructor(
    private readonly source: Source,
    private readonly node: unknown,
    /** Such as "users[1].roles". Empty for the whole document. */
    readonly path = "",
    /** The node whose line is reported. */
    private readonly at = node,
  ) {}

  refuse(problem: string): never {
    throw new BadSetup(this.placed(problem));
  }

  /** Prefixes a message with the location and path of this field. */
  placed(problem: string): string {
    return [this.source.placeOf(this.at), this.path, problem].filter(Boolean).join(": ");
  }

  /** The fields of a mapping. Unknown and duplicate fields are refused; `advice` has the fix for some unknown ones. */
  fields<Name extends string>(
    names: readonly Name[],
    advice: Readonly<Record<string, string>> = {},
  ): Partial<Record<Name, Field>> {
    const entries =
      this.source.entries(this.node) ?? this.refuse(`expected a mapping with the fields ${names.join(", ")}`);
    const found: Partial<Record<Name, Field>> = {};
    for (const { name: given, key, value } of entries) {
      const name = names.find((one) => one === given);
      if (name === undefined) {
        const word = shownKey(given);
        const nearest = nearestName(word, names);
        const usual =
          nearest === undefined ? `expected one of ${names.join(", ")}` : `did you mean "${nearest}"?`;
        const fix = given.includes(":")
          ? "add a space after the colon"
          : Object.hasOwn(advice, word)
            ? advice[word]
            : usual;
        return new Field(this.source, value, this.path, key).refuse(`unknown field "${word}"; ${fix}`);
      }
      const field = new Field(this.source, value, this.path === "" ? name : `${this.path}.${name}`, key);
      if (found[name] !== undefined) field.refuse("duplicate field; remove one, or merge them");
      found[name] = field;
    }
    return found;
  }

  /** The items of a list. A field without a value is refused, because `--prune` would take it for "delete all". */
  list(lengthMax: number): Field[] {
    const items =
      this.source.items(this.node) ??
      this.refuse('expected a list, such as [a, b] or lines that start with "- "; use [] for an empty list');
    if (items.length > lengthMax) this.refuse(`has ${items.length} items; the limit is ${lengthMax}`);
    return items.map((item, index) => new Field(this.source, item, `${this.path}[${index}]`));
  }

  /** Reads a list in which no two items may have the same `identify`. */
  distinct<Item>(lengthMax: number, read: (field: Field) => Item, identify: (item: Item) => string): Item[] {
    const seen = new Map<string, Field>();
    return this.list(lengthMax).map((field) => {
      const item = read(field);
      const first = seen.get(identify(item));
      if (first !== undefined) field.refuse(`duplicates ${first.path}; remove one, or merge them`);
      seen.set(identify(item), field);
      return item;
    });
  }

  /** The fields of a mapping that have a single value, whatever their names. */
  texts(): Map<string, string> {
    const entries = this.source.entries(this.node) ?? this.refuse("expected a mapping");
    return new Map(
      entries.flatMap(({ name, value }) => {
        const text = this.source.text(value);
        return text === undefined ? [] : [[name, text]];
      }),
    );
  }

  get isText(): boolean {
    return this.source.text(this.node) !== undefined;
  }

  get isList(): boolean {
    return this.source.items(this.node) !== undefined;
  }

  text(): string {
    if (this.source.isNull(this.node)) this.refuse("the value is missing; add one, or remove the field");
    const text = this.source.text(this.node) ?? this.refuse("expected a single value, not a list or mapping");
    if (!text.isWellFormed()) this.refuse("is not valid Unicode");
    return text;
  }

  /** The name of a user or role. */
  name(): string {
    const name = this.text();
    if (name === "" || Buffer.byteLength(name) > nameBytesMax)
      this.refuse(`a name must be 1 to ${nameBytesMax} bytes long`);
    if (/^\s|\s$|\p{Cc}/u.test(name))
      this.refuse(`${JSON.stringify(name)} has surrounding spaces or control characters; remove them`);
    return name;
  }

  boolean(): boolean {
    const text = this.text();
    if (/^(?:true|yes|on)$/i.test(text)) return true;
    return /^(?:false|no|off)$/i.test(text) ? false : this.refuse("expected true or false");
  }
}
