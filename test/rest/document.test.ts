/**
 * The OpenAPI document: it is valid, its examples run, and a seeded walk over every parameter with valid, boundary and
 * invalid values meets no status and no shape that it does not declare.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Validator } from "@seriousme/openapi-schema-validator";
import Ajv, { type ValidateFunction } from "ajv";
import { SeededRng } from "../../src/base/rng";
import { operations } from "../../src/rest/operations/all";
import { scratchDir } from "../tools/server";
import { isFullLevel } from "../tools/level";
import { type Asked, type AskOptions, at, RestHarness } from "./harness";

interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly schema: Schema;
  readonly example?: string | number | boolean;
  readonly required?: boolean;
  readonly allowEmptyValue?: boolean;
}
interface Schema {
  readonly type?: string;
  readonly enum?: readonly string[];
  readonly pattern?: string;
  readonly minimum?: number;
  readonly maximum?: number;
}
interface Example {
  readonly target: string;
  readonly headers?: Record<string, string>;
  readonly body?: unknown;
  readonly status: number;
  readonly after?: readonly string[];
  readonly given?: Record<string, { readonly operation: string; readonly at: readonly (string | number)[] }>;
}
interface Route {
  readonly operationId: string;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: {
    readonly content: Record<string, { readonly schema: object; readonly example?: unknown }>;
  };
  readonly responses: Record<
    string,
    { readonly description: string; readonly content?: Record<string, { readonly schema: object }> }
  >;
  readonly "x-examples": readonly Example[];
}
interface Document {
  readonly openapi: string;
  readonly paths: Record<string, Record<string, Route>>;
  readonly components: { readonly schemas: Record<string, object> };
}

const base = "/api/v1";
let store: RestHarness;
let managed: RestHarness;
let document: Document;
let ajv: Ajv;
const validators = new Map<string, ValidateFunction>();

/** OpenAPI 3.0 says "nullable" where JSON Schema has a type of its own. */
function toJsonSchema(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(toJsonSchema);
  if (typeof value !== "object" || value === null) return value;
  const { nullable, example: _, ...rest } = value as Record<string, unknown>;
  const mapped = Object.fromEntries(
    Object.entries(rest).map(([name, inner]) => [
      name,
      name === "$ref" && typeof inner === "string"
        ? inner.replace("#/components/schemas/", "keelson:")
        : toJsonSchema(inner),
    ]),
  );
  return nullable === true ? { anyOf: [mapped, { type: "null" }] } : mapped;
}

beforeAll(async () => {
  const keyFile = join(scratchDir("key"), "master.key");
  writeFileSync(keyFile, "01".repeat(32), { mode: 0o600 });
  [store, managed] = await Promise.all([
    RestHarness.start(["--bcrypt-cost=4"]),
    RestHarness.startManaged([`--encryption-key-file=${keyFile}`]),
  ]);
  // The examples' folder would outlive the test, and other runs would share it.
  const text = (await store.server.rest.document()).replaceAll("/tmp/keelson-backups", scratchDir("backups"));
  document = JSON.parse(text) as Document;
  ajv = new Ajv({ strict: false, formats: { int64: true, "date-time": true, binary: true } });
  for (const [name, schema] of Object.entries(document.components.schemas)) {
    ajv.addSchema(toJsonSchema(schema) as object, `keelson:${name}`);
  }
});
afterAll(() => Promise.all([store.stop(), managed.stop()]));

const serverFor = (target: string): RestHarness =>
  /^\/(?:managed|maintenance\/rotate)/.test(target) ? managed : store;

/** Every operation with where it is. */
function routes(): { path: string; method: string; route: Route }[] {
  return Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, route]) => ({ path, method: method.toUpperCase(), route })),
  );
}

function complaintsOf(name: string, schema: object, value: unknown): string | undefined {
  let validate = validators.get(name);
  if (validate === undefined) {
    validate = ajv.compile(toJsonSchema(schema) as object);
    validators.set(name, validate);
  }
  return validate(value) === true ? undefined : ajv.errorsText(validate.errors);
}

/** A name under which bytes stand both as text and in base64url, or neither way where one has to be. */
function doubled(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const names = Array.isArray(value) ? [] : Object.keys(value);
  if ("createRevision" in value && !("key" in value || "key64" in value)) return "key";
  const twice = names.find((name) => names.includes(`${name}64`));
  return (
    twice ??
    Object.values(value)
      .map(doubled)
      .find((name) => name !== undefined)
  );
}

/** Media types of files, which have no JSON schema. */
const fileTypes = new Set(["application/octet-stream", "application/yaml"]);

/** What the document does not allow about an answer. */
function undeclared(route: Route, answer: Asked): string | undefined {
  const declared = route.responses[answer.status];
  if (declared === undefined) return `status ${answer.status}: ${answer.text}`;
  if (answer.status >= 500) return `status ${answer.status}: ${answer.text}`;
  if (answer.bytes.length === 0 && declared.content === undefined) return undefined;
  const type = (answer.headers["content-type"] ?? "none").split(";")[0]!;
  const content = declared.content?.[type];
  if (content === undefined) return `${answer.status} with content type ${type}`;
  const name = `${route.operationId} ${answer.status} ${type}`;
  const check = (value: unknown): string | undefined => {
    const complaint = complaintsOf(name, content.schema, value) ?? doubled(value);
    return complaint === undefined
      ? undefined
      : `${name}: ${complaint}: ${JSON.stringify(value).slice(0, 300)}`;
  };
  if (fileTypes.has(type)) return undefined;
  if (type === "application/x-ndjson") {
    return answer.text
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => check(JSON.parse(line)))
      .find((complaint) => complaint !== undefined);
  }
  if (type === "text/event-stream") {
    return answer.text
      .split("\n")
      .filter((line) => line.startsWith("data: "))
      .map((line) => check(JSON.parse(line.slice(6))))
      .find((complaint) => complaint !== undefined);
  }
  if (!answer.text.endsWith("}\n")) return `${name}: its last line does not end`;
  return check(answer.json);
}

const leaving = (route: Route): AskOptions => (route.operationId === "watch" ? { leaveAfterMs: 3 } : {});

describe("the OpenAPI document", () => {
  test("is valid OpenAPI 3.0.3", async () => {
    expect(document.openapi).toBe("3.0.3");
    const result = await new Validator().validate(
      structuredClone(document) as unknown as Record<string, unknown>,
    );
    expect(result.errors).toBeUndefined();
    expect(result.valid).toBe(true);
    const text = JSON.stringify(document);
    expect(text).not.toContain('"const"');
    expect(text).not.toContain('"type":"null"');
    expect(text).not.toContain("patternProperties");
  });

  test("fails validation if it is broken", async () => {
    const broken = structuredClone(document) as unknown as Record<string, unknown> & {
      paths: Record<string, Record<string, { responses: unknown }>>;
    };
    broken.paths[`${base}/keys`]!["get"]!.responses = { 200: {} };
    expect((await new Validator().validate(broken)).valid).toBe(false);
  });

  test("is served, and describes each operation, its requirements and its responses", async () => {
    const served = await fetch(`${store.url}${base}/openapi.json`);
    expect(served.headers.get("content-type")).toBe("application/json");
    expect(await served.json()).toEqual(JSON.parse(await store.server.rest.document()));
    const ids = routes().map(({ route }) => route.operationId);
    expect(new Set(ids).size).toBe(ids.length);
    for (const { route } of routes()) {
      expect(route).toMatchObject({
        summary: expect.any(String),
        tags: [expect.any(String)],
        "x-permission": expect.any(String),
      });
      expect([route.operationId, route["x-examples"].length > 0]).toEqual([route.operationId, true]);
      for (const { description } of Object.values(route.responses))
        expect(description.length).toBeGreaterThan(3);
    }
  });

  test("names every request and response schema, for use by generated clients", () => {
    for (const name of ["Key", "Member", "Lease", "Lock", "Job", "Snapshot", "Alarm", "Status"])
      expect(document.components.schemas).toHaveProperty(name);
    const isNamed = (schema: { readonly $ref?: string; readonly anyOf?: readonly object[] }): boolean =>
      schema.$ref !== undefined || (schema.anyOf !== undefined && schema.anyOf.every(isNamed));
    for (const { route } of routes()) {
      const contents = [route.requestBody, ...Object.values(route.responses)].map(
        (one) => one?.content ?? {},
      );
      for (const [type, { schema }] of contents.flatMap((content) => Object.entries(content))) {
        if (!fileTypes.has(type))
          expect([route.operationId, type, isNamed(schema)]).toEqual([route.operationId, type, true]);
      }
    }
  });

  test("marks the query parameters that an operation requires", () => {
    const required = routes().flatMap(({ route }) =>
      (route.parameters ?? [])
        .filter((parameter) => parameter.in === "query" && parameter.required === true)
        .map(({ name }) => `${route.operationId} ${name}`),
    );
    expect(required.toSorted()).toEqual(["compareKeys from", "releaseLock lease"]);
  });

  test("an empty value is allowed exactly where the server accepts it", () => {
    for (const { route } of routes()) {
      const { query } = operations.find(({ id }) => id === route.operationId)!;
      for (const { name, in: place, allowEmptyValue = false } of route.parameters ?? []) {
        if (place !== "query") continue;
        const read = (): unknown => query[name]!.read(new Uint8Array(0), name);
        if (allowEmptyValue) expect(read, name).not.toThrow();
        else expect(read).toThrow(name);
      }
    }
  });

  test("bodies that the server rejects for their fields or their base64 do not match the schema", async () => {
    const schema = { $ref: "#/components/schemas/Transaction" };
    for (const [operation, isValid] of [
      [{ get: { key: "a" } }, true],
      [{ get: { from64: "YQ==", to64: "+/8" } }, true],
      [{ put: { key64: "YWJj", value: "" } }, true],
      [{ get: {} }, false],
      [{ get: { key: "a", key64: "YQ" } }, false],
      [{ get: { key: "a", prefix: "a" } }, false],
      [{ delete: { prefix: "a", to: "b" } }, false],
      [{ put: { key: "a" } }, false],
      [{ txn: { compare: [{ key: "a", target: "version" }] } }, false],
      ...["Y", "YR", "YQ=", "YWJ", "Y Q"].map((key64) => [{ get: { key64 } }, false] as const),
    ] as const) {
      const body = { then: [operation] };
      const { status } = await store.ask("POST", "/txn", { body });
      const matches = complaintsOf("Transaction", schema, body) === undefined;
      expect([operation, matches, status]).toEqual([operation, isValid, isValid ? 200 : 400]);
    }
  });

  test("booleans accept every spelling that was ever supported", async () => {
    const prefix = routes().find(({ route }) => route.operationId === "listKeys")!.route.parameters!;
    expect(prefix.find(({ name }) => name === "keysOnly")?.schema).toEqual({ type: "boolean" });
    await store.ask("PUT", "/kv/spelled", { body: "value" });
    for (const [spelling, value] of [
      ["keysOnly", undefined],
      ["keysOnly=", undefined],
      ["keysOnly=true", undefined],
      ["keysOnly=True", undefined],
      ["keysOnly=false", "value"],
      ["keysOnly=False", "value"],
    ]) {
      const { json } = await store.ask("GET", `/keys?prefix=spelled&${spelling}`);
      expect([spelling, at(json, "keys", 0, "value")]).toEqual([spelling, String(value)]);
    }
    expect((await store.ask("GET", "/keys?keysOnly=yes")).status).toBe(400);
  });

  test("an unknown id is not found, including 0", async () => {
    for (const [method, path, kind] of [
      ["GET", "/leases/0", "lease"],
      ["GET", "/leases/5", "lease"],
      ["GET", "/leases/ffffffffffffffff", "lease"],
      ["DELETE", "/leases/0000000000000000", "lease"],
      ["PUT", "/kv/a?lease=0", "lease"],
      ["DELETE", "/members/0", "member"],
      ["DELETE", "/alarms/nospace?member=0", "member"],
    ] as const) {
      expect([
        path,
        (await store.ask(method, path, method === "PUT" ? { body: "1" } : {})).json,
      ]).toMatchObject([path, { status: 404, type: `urn:keelson:problem:${kind}-not-found` }]);
    }
    expect((await store.ask("GET", "/leases/xyz")).status).toBe(400);
  });

  test("every example runs", async () => {
    const byId = new Map(routes().map((entry) => [entry.route.operationId, entry]));
    const run = async (id: string): Promise<void> => {
      const { method, route } = byId.get(id)!;
      for (const example of route["x-examples"]) {
        for (const earlier of example.after ?? []) await prepare(earlier);
        const target = await filled(example);
        const request = {
          ...example,
          ...leaving(route),
          ...(id === "restoreSnapshot" && (await snapshotBody())),
        };
        const answer = await serverFor(target).ask(method, target, request);
        expect([id, answer.status, answer.status < 400 ? "" : answer.text]).toEqual([id, example.status, ""]);
        expect(undeclared(route, answer)).toBeUndefined();
        if (id === "enableAuth") await disableAuth();
        await ended(serverFor(target));
      }
    };
    /** As `run`, but what is there already is fine. */
    const prepare = async (id: string): Promise<void> => {
      const { method, route } = byId.get(id)!;
      for (const example of route["x-examples"]) await store.ask(method, example.target, example);
      await ended();
    };
    /** The target with what other examples answer in place of the names in braces. */
    const filled = async ({ target, given = {} }: Example): Promise<string> => {
      let whole = target;
      for (const [name, { operation, at: path }] of Object.entries(given)) {
        const { method, route } = byId.get(operation)!;
        const example = route["x-examples"][0]!;
        const { json } = await store.ask(method, example.target, example);
        whole = whole.replace(`{${name}}`, at(json, ...path));
      }
      return whole;
    };
    const order = [...byId.keys()].filter((id) => !id.startsWith("delete") && !id.startsWith("revoke"));
    for (const id of [...order, ...[...byId.keys()].filter((other) => !order.includes(other))]) {
      if (id === "putKey" || id === "putKey64")
        for (const key of ["greeting", "presence", "session"]) await store.ask("DELETE", `/kv/${key}`);
      if (id === "grantLease") await store.ask("DELETE", "/leases/694d71ddacfda227");
      if (id === "nameMoment") await store.ask("DELETE", "/moments/before-deploy");
      await run(id);
    }
    await ended();
  });
});

/** The file that an example can only describe. */
async function snapshotBody(): Promise<{ body: Uint8Array }> {
  return { body: (await store.ask("GET", "/snapshot")).bytes };
}

/** Logs in as the root user of the examples. */
async function disableAuth(): Promise<void> {
  const headers = { authorization: `Basic ${btoa("root:change-me")}` };
  expect((await fetch(`${store.url}${base}/auth/disable`, { method: "POST", headers })).status).toBe(204);
}

/** Creates the users and roles that an operation requires in order to succeed, and deletes those that it creates. */
async function prepareAccess(id: string): Promise<void> {
  for (const name of ["alice", "root"])
    await store.ask("POST", "/users", { body: { name, password: "change-me", roles: ["root"] } });
  await store.ask("POST", "/roles", { body: { name: "readers" } });
  await store.ask("POST", "/roles/readers/permissions", { body: { access: "read", prefix: "a" } });
  await store.ask("PUT", "/users/alice/roles/readers");
  if (id === "addUser") await store.ask("DELETE", "/users/alice");
  if (id === "addRole") await store.ask("DELETE", "/roles/readers");
}

/** Waits until no job runs. */
async function ended(server = store): Promise<void> {
  for (;;) {
    const { json } = await server.ask("GET", "/jobs");
    if (!JSON.stringify(json).includes('"running"')) return;
    await Bun.sleep(10);
  }
}

/** Values that are fine, at the edge, and wrong, for what a schema says. */
function valuesFor(parameter: Parameter, rng: SeededRng): string {
  const { schema, example, name } = parameter;
  const valid: string[] = [...(example === undefined ? [] : [String(example)]), ...(schema.enum ?? [])];
  if (schema.type === "boolean") valid.push("false", "", "True");
  const edge: string[] = [
    "",
    "0",
    "1",
    " ",
    "-1",
    "01",
    "true",
    "9223372036854775807",
    "9223372036854775808",
    "18446744073709551615",
    "ffffffffffffffff",
    "7fffffffffffffff",
  ];
  if (schema.minimum !== undefined) edge.push(String(schema.minimum), String(schema.minimum - 1));
  if (schema.maximum !== undefined) edge.push(String(schema.maximum), String(schema.maximum + 1));
  if (name === "revision") valid.push("1", "5", "10");
  if (name === "limit") valid.push("1", "3");
  if (parameter.in === "header") {
    valid.push(
      '"5"',
      'W/"5", "6"',
      "*",
      "bytes=0-9",
      "bytes=-5",
      "5",
      "7.1",
      "7.1.0123abcd",
      `key-${rng.below(50)}`,
    );
    edge.push('"', ",", "bytes=9-1", "bytes=99999999999-", "é", "x".repeat(200));
  }
  const wrong = [
    "%",
    "null",
    "[]",
    "{}",
    "\u0000",
    "ÿ",
    "a".repeat(5_000),
    "../..",
    "\ud83d\ude00",
    "1e9",
    "NaN",
    "a&b=c",
    "'\"<>",
  ];
  const from = rng.below(10) < 6 && valid.length > 0 ? valid : rng.below(2) === 0 ? edge : wrong;
  return from[rng.below(from.length)]!;
}

const bodies: readonly unknown[] = [
  {},
  [],
  null,
  0,
  "text",
  { ttl: 60 },
  { ttl: 6_000, id: "694d71ddacfda227" },
  { ttl: 0 },
  { ttl: 9_000_000_000 },
  { ttl: 9_000_000_001 },
  { ttl: 5, id: "0" },
  { ttl: 5, id: "7fffffffffffffff" },
  { ttl: 5, id: "8000000000000000" },
  { ttl: "60" },
  { ttl: 60, extra: 1 },
  { revision: "1" },
  { revision: "99999999999999999999" },
  { revision: 3 },
  { revision: "9223372036854775807" },
  { member: "1" },
  { member: "zz" },
  {
    compare: [{ key: "a", target: "exists", exists: true }],
    then: [{ get: { key: "a" } }],
    else: [{ put: { key: "a", value: "b" } }],
  },
  { then: [{ delete: { prefix: "" } }] },
  { then: [{ put: { key: "a", value: "b", lease: "1" } }] },
  { compare: [{}] },
  { then: Array.from({ length: 129 }, (_, i) => ({ get: { key: String(i) } })) },
  { then: [{ get: { from: "z", to: "a" } }] },
  { compare: [{ key: "a", target: "version", is: "<", number: "9223372036854775807" }] },
  { then: [{ txn: { then: [{ txn: {} }] } }] },
  { peerUrls: [] },
  { peerUrls: ["nonsense"] },
  { peerUrls: ["http://127.0.0.1:12380"] },
  { peerUrls: ["http://127.0.0.1:1"], learner: true, x: 1 },
  { size: 0 },
  { size: 16 },
  { waitSeconds: 0 },
  { prefix: "" },
  { prefix: "a", deleteAdded: true },
  { withUsers: false },
  { withUsers: true },
  { ttl: 1, lease: "5" },
  { lease: "5" },
  { key: "\ud800" },
  JSON.parse('{"__proto__": {"ttl": 5}}') as unknown,
  Buffer.from("{"),
  Buffer.from([0xff, 0xfe]),
  Buffer.from('{"ttl":1,"ttl":2}'),
  Buffer.from(`${"[".repeat(200)}${"]".repeat(200)}`),
];

/** What would end the walk rather than be part of it: walked over as a question only. */
const onlyAsked = new Set(["addMember", "removeMember"]);

/** The id of an open preview. If there is none, opens one with the key of the examples. */
async function openPreview(): Promise<string> {
  const { previews } = (await store.ask("GET", "/previews")).json as {
    previews: { id: string; state: string }[];
  };
  const found = previews.find(({ state }) => state === "open");
  if (found !== undefined) return found.id;
  await store.ask("PUT", "/kv/greeting", { body: "hello" });
  await store.ask("POST", "/snapshots");
  await ended();
  const { json } = await store.ask("POST", "/previews");
  await ended();
  return at(json, "id");
}

async function deleteExampleKey(): Promise<void> {
  await store.ask("PUT", "/kv/greeting", { body: "hello" });
  await store.ask("DELETE", "/kv/greeting");
}

/** The id of a new preview of a deletion. Undeleting is refused on any other preview. */
async function openDeletion(): Promise<string> {
  await deleteExampleKey();
  const { json } = await store.ask("POST", "/deletion-previews", { body: { key: "greeting" } });
  await ended();
  return at(json, "id");
}

/** Which previews the walk has left open depends on timing, so an operation that it has missed gets a suitable one. */
async function previewFor(operationId: string, wasMissed: boolean): Promise<string> {
  if (!wasMissed) return openPreview();
  const { previews } = (await store.ask("GET", "/previews")).json as { previews: { id: string }[] };
  for (const { id } of previews) await store.ask("DELETE", `/previews/${id}`);
  const needsDeletion = operationId === "undelete" || operationId === "listDeletedKeys";
  return needsDeletion ? openDeletion() : openPreview();
}

async function takeSnapshot(): Promise<string> {
  const { json } = await store.ask("POST", "/snapshots");
  await ended();
  return at((await store.ask("GET", `/jobs/${at(json, "id")}`)).json, "result", "name");
}

/** Creates the state in which an operation that the walk has missed can succeed. */
async function prepareMissed(id: string, target: string): Promise<void> {
  if (id === "grantLease") await store.ask("DELETE", "/leases/694d71ddacfda227");
  // Each of these needs a new revision: one to compact, or a deletion to find.
  if (id === "compact" || id === "openDeletion") await deleteExampleKey();
  if (id === "undoChanges") await store.ask("PUT", "/moments/before-deploy");
  if (/^\/(auth|users|roles)/.test(target)) await prepareAccess(id);
}

test("a seeded walk sees no 5xx, no undeclared status and no undeclared shape", async () => {
  const requests = Number(process.env["KEELSON_REST_WALK"] ?? (isFullLevel ? 20_000 : 4_000));
  const rng = new SeededRng(Number(process.env["KEELSON_REST_SEED"] ?? 4));
  const all = routes();
  const statuses = new Map<string, Set<number>>();
  const snapshots: string[] = [];
  const jobs: string[] = [];
  const neverSucceeded = () =>
    all.filter(
      ({ route }) =>
        statuses
          .get(route.operationId)
          ?.values()
          .some((status) => status < 400) !== true,
    );
  for (let round = 0; round < requests + 5_000; round++) {
    // Further rounds go to the operations that chance has missed, which it does more often the more there are.
    const open = round < requests ? all : neverSucceeded();
    if (open.length === 0) break;
    // A lease that the examples' id finds.
    if (round % 500 === 0)
      await store.ask("POST", "/leases", { body: { ttl: 6_000, id: "694d71ddacfda227" } });
    const { path, method, route } = open[rng.below(open.length)]!;
    const id = route.operationId;
    // Jobs and copies take their time; they are walked over less often.
    const slow = [
      "takeSnapshot",
      "saveSnapshot",
      "restoreSnapshot",
      "uploadPreview",
      "deletePreview",
      "openPreview",
      "compact",
      "giveSpaceBack",
      "compareHashes",
      "rotateDataKeys",
      "acquireLock",
      "watch",
    ].includes(id);
    if (slow && round < requests && rng.below(8) !== 0) continue;
    let target = path.slice(base.length);
    if (round >= requests) await prepareMissed(id, target);
    const query: string[] = [];
    const headers: Record<string, string> = {};
    for (const parameter of route.parameters ?? []) {
      let value = valuesFor(parameter, rng);
      if (parameter.in === "path") {
        // The walk may have deleted all its snapshots by now.
        if (round >= requests && target.startsWith("/snapshots/"))
          snapshots.splice(0, Infinity, await takeSnapshot());
        // Half of the names are those of things that are there.
        const there = target.startsWith("/snapshots/")
          ? snapshots
          : target.startsWith("/jobs/")
            ? jobs
            : target.startsWith("/members/")
              ? [at((await store.ask("GET", "/members")).json, "members", 0, "id")]
              : [];
        if (target.startsWith("/previews/")) there.push(await previewFor(id, round >= requests));
        if (target.startsWith("/restores/"))
          there.push(at((await store.ask("GET", "/restores")).json, "restores", 0, "id"));
        if (target.startsWith("/rollbacks/"))
          there.push(
            at(
              (await store.ask("POST", "/rollbacks", { body: { key: "tried", value: "" } })).json,
              "revision",
            ),
          );
        const named = /^\/(moments|protected|protected64)\//.exec(target)?.[0];
        if (named !== undefined) {
          await store.ask(id === "nameMoment" ? "DELETE" : "PUT", `${named}some`);
          there.push("some");
        }
        if (there.length > 0 && rng.below(2) === 0) value = there[rng.below(there.length)]!;
        const raw = rng.below(20) === 0 ? value.replace(/[^\x21-\x7e]|[#?]/g, "") : encodeURIComponent(value);
        target = target.replace(`{${parameter.name}}`, () => raw);
      } else if (parameter.in === "query") {
        if (rng.below(4) === 0)
          query.push(
            rng.below(10) === 0
              ? `${parameter.name}`
              : `${parameter.name}=${rng.below(30) === 0 ? value.replace(/[^\x21-\x7e]|[&#]/g, "") : encodeURIComponent(value)}`,
          );
      } else if (rng.below(3) === 0) headers[parameter.name] = value.replace(/[^\x20-\xff]/g, "");
    }
    if (rng.below(40) === 0) query.push("unknown=1");
    if (onlyAsked.has(id) && !query.includes("dryRun=true")) query.splice(0, query.length, "dryRun=true");
    const accept = ["application/x-ndjson", "text/event-stream", "application/json", "*/*", "nonsense;q="][
      rng.below(8)
    ];
    if (accept !== undefined) headers["accept"] = accept;
    const wantsBody = route.requestBody !== undefined && rng.below(15) !== 0;
    const choices = round < requests ? bodies : route["x-examples"].map((example) => example.body);
    const body = wantsBody ? (rng.below(4) === 0 ? "plain" : choices[rng.below(choices.length)]) : undefined;
    if (body instanceof Buffer) headers["content-type"] = "application/json";
    const full = query.length === 0 ? target : `${target}?${query.join("&")}`;
    const answer = await serverFor(full).ask(method, full, {
      headers,
      ...(body === undefined
        ? {}
        : { body: body === "plain" && rng.below(2) === 0 ? "v".repeat(rng.below(300)) : body }),
      ...(id === "restoreSnapshot" && round >= requests && (await snapshotBody())),
      ...leaving(route),
    });
    const where = `round ${round}: ${method} ${full.slice(0, 300)} ${JSON.stringify(headers).slice(0, 200)} ${JSON.stringify(body)?.slice(0, 200)}`;
    // Jobs are bounded, which is no fault of theirs.
    const found = undeclared(route, answer);
    expect([where, found]).toEqual([where, undefined]);
    if (id === "enableAuth" && answer.status === 204) await disableAuth();
    const seen = statuses.get(id) ?? new Set();
    statuses.set(id, seen.add(answer.status));
    if (answer.status === 202) {
      await ended(serverFor(full));
      // A preview names the job that opens it. What the walk uploads is no snapshot.
      const isPreview = at(answer.json, "job") !== "undefined";
      jobs.push(at(answer.json, isPreview ? "job" : "id"));
      const job = await serverFor(full).ask("GET", `/jobs/${jobs.at(-1)}`);
      const end =
        id === "uploadPreview"
          ? ["failed", expect.stringMatching(/ is not a .*snapshot/)]
          : ["done", "undefined"];
      expect([id, at(job.json, "state"), at(job.json, "error")]).toEqual([id, ...end]);
      const name = at(job.json, "result", "name");
      if (id === "takeSnapshot" && name !== "undefined") snapshots.push(name);
    }
  }
  // The walk is of use only when it came to both sides of each operation.
  expect(neverSucceeded().map(({ route }) => route.operationId)).toEqual([]);
});
