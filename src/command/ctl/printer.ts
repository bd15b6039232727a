/** Prints the result of a command in the format that `--write-out` names. */
import type { Message } from "@bufbuild/protobuf";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import type { ResponseHeader } from "../../proto/gen/etcd/rpc_pb";
import { encodeMessage } from "../../proto/layout-codec";
import { hexEscaped, textOf } from "../framework/byte-text";
import { isTerminal, paint, printBytes, printLines } from "../framework/output";
import { Failure } from "../framework/failure";
import { badArguments, exit } from "./failure";
import { goJson } from "./go-json";
import { leaseText, quote } from "../framework/go-text";
import type { CommandLine } from "../framework/command-line";
import { borderedTable, type Table, terminalTable } from "./table";

export const formats = ["simple", "table", "json", "fields", "protobuf"] as const;

/** A command's result in each output format that it supports. */
export interface View {
  /** Printed for `-w protobuf`, and for `-w json` if `json` is absent. */
  readonly message?: Message;
  readonly json?: unknown;
  /** Printed for `-w table`, and for `-w simple` if `simple` is absent. */
  readonly table?: Table;
  readonly simple?: () => string[];
  readonly fields?: () => string[];
}

/** Formats the `"Name" : value` lines of `--write-out=fields`. */
export function fieldLines(
  fields: Readonly<Record<string, string | number | bigint | boolean | undefined>>,
  prefix = "",
): string[] {
  return Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : [`"${prefix}${name}" : ${value}`],
  );
}

function unsupported(format: string): Failure {
  return new Failure(exit.feature, `${format} not supported as output format`);
}

export class Printer {
  #isHex: boolean | undefined;

  /** `isLink` is true if the program was invoked as etcdctl or etcdutl. Its output must then match the original's. */
  constructor(
    readonly line: CommandLine,
    readonly isLink: boolean,
  ) {}

  /** Throws for an unknown format. */
  format(): (typeof formats)[number] {
    const format = formats.find((one) => one === this.line.text("write-out"));
    if (format === undefined) throw new Failure(exit.feature, "unsupported output format");
    return format;
  }

  /** Throws for an unsupported output format. A command must call this before it changes any data. */
  requireFormat(...supported: readonly string[]): void {
    if (!supported.includes(this.format())) throw unsupported(this.format());
  }

  get isHex(): boolean {
    return (this.#isHex ??= this.line.isOn("hex"));
  }

  /**
   * True if `-w json` was given and the program was not invoked as etcdctl or etcdutl. JSON is then printed even by
   * commands for which etcdctl ignores that flag.
   */
  get addsJson(): boolean {
    return !this.isLink && this.line.text("write-out") === "json";
  }

  /** Returns the positional arguments. Fails with `problem` unless there are exactly `count`. */
  exactly(count: 0 | 1 | 2, problem: string): [string, string] {
    const [first = "", second = ""] = this.line.arguments;
    if (this.line.arguments.length !== count) throw badArguments(problem);
    return [first, second];
  }

  show({ message, json = message, table, simple, fields }: View): void {
    const format = this.format();
    const isForPerson = !this.isLink && isTerminal(1) && this.line.given("write-out") === undefined;
    if (format === "simple" && simple !== undefined) printLines(simple());
    else if (isForPerson && table !== undefined)
      printLines(terminalTable(table, process.stdout.columns || 80));
    else if (format === "simple" && table !== undefined) printLines(table.rows.map((row) => row.join(", ")));
    else if (format === "table" && table !== undefined) printLines(borderedTable(table));
    else if (format === "json" && json !== undefined) printLines([goJson(json)]);
    else if (format === "fields" && fields !== undefined) printLines(fields());
    else if (format === "protobuf" && message !== undefined)
      printBytes(encodeMessage(message.$typeName, message));
    else throw unsupported(format);
  }

  /** Shows a response that has nothing but a header. */
  confirm(message: Message & { readonly header?: ResponseHeader | undefined }, sentence: string): void {
    this.show({ message, simple: () => [sentence], fields: () => this.headerFields(message) });
  }

  /** For commands where etcdctl ignores `--write-out`. Prints `json` if {@link addsJson} is true, otherwise `lines`. */
  tell(lines: readonly string[], json: unknown): void {
    printLines(this.addsJson ? [goJson(json)] : lines);
  }

  bytes(bytes: Uint8Array): string {
    return this.isHex ? hexEscaped(bytes) : textOf(bytes);
  }

  pairLines(kv: KeyValue | undefined): string[] {
    return kv === undefined ? [] : [paint("cyan", this.bytes(kv.key)), this.bytes(kv.value)];
  }

  idField(id: bigint): string {
    return id.toString(this.isHex ? 16 : 10);
  }

  leaseField(id: bigint): string {
    return this.isHex ? leaseText(id) : String(id);
  }

  headerFields({ header }: { readonly header?: ResponseHeader | undefined }): string[] {
    const { clusterId = 0n, memberId = 0n, revision, raftTerm = 0n } = header ?? {};
    return fieldLines({
      ClusterID: this.idField(clusterId),
      MemberID: this.idField(memberId),
      Revision: revision || undefined,
      RaftTerm: raftTerm,
    });
  }

  pairFields(kv: KeyValue | undefined, prefix = ""): string[] {
    if (kv === undefined) return [];
    return fieldLines(
      {
        Key: quote(kv.key),
        CreateRevision: kv.createRevision,
        ModRevision: kv.modRevision,
        Version: kv.version,
        Value: quote(kv.value),
        Lease: this.leaseField(kv.lease),
      },
      prefix,
    );
  }
}
