/**
 * Writes the schemas with which the console decodes Kubernetes objects, from the Go modules k8s.io/api and
 * k8s.io/apimachinery. Then decodes each sample object of k8s.io/api and compares it with the JSON beside it.
 *
 *     bun test/kubernetes/generator.ts API-FOLDER APIMACHINERY-FOLDER
 */
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { Glob } from "bun";
import { fieldChanges } from "../../src/values/field-diff";
import type { FieldSchema, PlainType } from "../../src/values/kubernetes/protobuf";

const [api, machinery] = process.argv.slice(2);
if (api === undefined || machinery === undefined) throw new Error("name the folders of both modules");

const shared = ".k8s.io.apimachinery.pkg";
const plainTypes: Readonly<Record<string, PlainType>> = {
  string: "string",
  bool: "bool",
  bytes: "bytes",
  int32: "int",
  int64: "int",
  [`${shared}.apis.meta.v1.Time`]: "time",
  [`${shared}.apis.meta.v1.MicroTime`]: "microTime",
  [`${shared}.apis.meta.v1.FieldsV1`]: "json",
  [`${shared}.runtime.RawExtension`]: "json",
  [`${shared}.api.resource.Quantity`]: "quantity",
  [`${shared}.util.intstr.IntOrString`]: "intOrString",
};

const files = (cwd: string, pattern: string): string[] =>
  [...new Glob(pattern).scanSync({ cwd, absolute: true })].sort();
const source = (path: string): string => readFileSync(path, "utf8").replace(/^\s*\/\/.*$/gm, "");

/** Types come from the .proto files. Only the Go structs have the names in JSON. */
const declared = new Map<string, { scope: string; proto: string; struct: string | undefined }>();
const roots = new Map<string, string>();
for (const path of [api, machinery].flatMap((module) => files(module, "**/generated.proto"))) {
  const text = source(path);
  const go = files(dirname(path), "*.go")
    .filter((name) => !/generated|_test/.test(name))
    .map(source)
    .join("\n");
  const scope = `.${/^package (.*);/m.exec(text)![1]}`;
  const apiVersion = [/GroupName = "(.*)"/.exec(go)?.[1], scope.split(".").at(-1)].filter(Boolean).join("/");
  for (const [, name, proto = ""] of text.matchAll(/^message (\w+) \{(.*?)^\}/gms)) {
    const struct = new RegExp(`^type ${name} struct ?\\{(\\}|.*?^\\})`, "ms").exec(go)?.[1];
    declared.set(`${scope}.${name}`, { scope, proto, struct });
    const isStored =
      !scope.startsWith(shared) && struct?.includes("TypeMeta") && proto.includes(".ObjectMeta ");
    if (isStored) roots.set(`${apiVersion} ${name}`, `${scope}.${name}`);
  }
}

const messages: Record<number, FieldSchema>[] = [];
const positions = new Map<string, number>();

function typeOf(name: string): FieldSchema[1] {
  const known = plainTypes[name] ?? positions.get(name);
  if (known !== undefined) return known;
  const { scope, proto, struct } = declared.get(name)!;
  if (struct === undefined && proto.includes("repeated string items = 1")) return "strings";
  const fields: Record<number, FieldSchema> = {};
  positions.set(name, messages.push(fields) - 1);
  for (const [, label, type = "", protoName, number] of proto.matchAll(
    /(optional|repeated|map<string,) ([\w.]+)>? (\w+) = (\d+)/g,
  )) {
    const line = new RegExp(`^.*protobuf:"\\w+,${number}[,"].*$`, "m").exec(struct ?? "")?.[0] ?? "";
    const [jsonName = "", ...options] = (/json:"(.*?)"/.exec(line)?.[1] ?? protoName!).split(",");
    const omits = options.includes("omitempty") && !line.split("`")[0]!.includes("*");
    const form = label === "repeated" ? "list" : label !== "optional" ? "map" : omits ? "omitEmpty" : "one";
    fields[Number(number)] = [jsonName, typeOf(/^[A-Z]/.test(type) ? `${scope}.${type}` : type), form];
  }
  return positions.get(name)!;
}

const kinds = Object.fromEntries([...roots].map(([kind, name]) => [kind, typeOf(name)]));
const packed = gzipSync(JSON.stringify({ kinds, messages }), { level: 9 });
writeFileSync(join(import.meta.dir, "../../src/values/kubernetes/schemas.json.gz"), packed);

const { decodeObject } = await import("../../src/values/kubernetes/protobuf");
let [compared, different] = [0, 0];
for (const path of files(api, "testdata/HEAD/*.pb")) {
  const expected = JSON.parse(readFileSync(path.replace(/pb$/, "json"), "utf8")) as Record<string, string>;
  if (!roots.has(`${expected["apiVersion"]} ${expected["kind"]}`)) continue;
  compared++;
  const changes = fieldChanges(expected, decodeObject(readFileSync(path)))!;
  if (changes.length === 0) continue;
  different++;
  console.log(path, changes.slice(0, 3));
}
console.log(`${roots.size} kinds in ${packed.length} bytes; ${different} of ${compared} samples differ`);
process.exitCode = different === 0 ? 0 : 1;
