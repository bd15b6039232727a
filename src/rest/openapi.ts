/** Creates the OpenAPI 3.0.3 document. Elysia's plugin writes it from the routes of the app. */
import { isDeepStrictEqual } from "node:util";
import { swagger } from "@elysiajs/swagger";
import type { TSchema } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { assert } from "../base/assert";
import { keelsonVersion } from "../base/version";
import { idempotencyKeyPattern } from "./exchange";
import type { Content, HeaderDescription, Operation, Parameters } from "./operation";
import { type ProblemKind, problemKinds } from "../api/http/problem";
import { type RequestSteps, Router } from "./router";
import { base64FieldPattern, ProblemShape } from "./schemas";

const tags = [
  {
    name: "keys",
    description:
      "Single keys. Values are raw request and response bodies, and conditional requests use ETags.",
  },
  { name: "lists", description: "Key listings, range deletions and history." },
  { name: "transactions", description: "Atomic conditional reads and writes." },
  { name: "watch", description: "Streams of key changes." },
  { name: "leases", description: "Leases and locks." },
  { name: "safety", description: "Quotas, protected prefixes, named moments, and automatic rollbacks." },
  { name: "access", description: "Authentication, users, roles, permissions and the audit log." },
  { name: "cluster", description: "Members, status and alarms." },
  { name: "maintenance", description: "Compaction, space usage, hashes, snapshots and background jobs." },
] as const;

type Json = Record<string, unknown>;
/** The schemas in the document that have a name. */
type Schemas = Record<string, object>;

/** Returns the document as JSON text. Blocks the thread, so only `openapi-worker.ts` calls it. */
export async function writeDocument(operations: readonly Operation[]): Promise<string> {
  const schemas: Schemas = {};
  // This router serves no requests.
  const { app } = new Router(operations, {} as RequestSteps, (operation) => describe(operation, schemas));
  const plugin = swagger({
    documentation: {
      info: {
        title: "Keelson",
        version: keelsonVersion,
        description:
          "The Keelson REST API. 64-bit integers are decimal strings, and IDs are 16 hexadecimal digits. Errors " +
          "are RFC 9457 problem documents. When authentication is enabled, send a user name and password or a " +
          "token. On a member with --client-cert-auth, a request without an Authorization header authenticates as " +
          "the user in the client certificate's common name (mutual TLS).",
        license: { name: "Apache-2.0", url: "https://www.apache.org/licenses/LICENSE-2.0" },
      },
      servers: [{ url: "/", description: "The member that served this document." }],
      tags: [...tags],
      components: {
        schemas,
        securitySchemes: {
          adminToken: {
            type: "http",
            scheme: "bearer",
            description:
              "The token in --admin-token-file, which has the permissions of root. If that flag is not set and " +
              "authentication is disabled, only local requests are accepted, and they require no credentials.",
          },
          password: {
            type: "http",
            scheme: "basic",
            description: "A user name and password, when authentication is enabled.",
          },
          userToken: {
            type: "http",
            scheme: "bearer",
            description: "A token from POST /v3/auth/authenticate, when authentication is enabled.",
          },
        },
      },
      security: [{}, { adminToken: [] }, { password: [] }, { userToken: [] }],
    },
  });
  // The plugin describes the routes of the app that uses it. Its own routes are outside /api/v1, where clients do not
  // reach them: its page loads scripts from other servers.
  // Its own `handle` would compile code from strings, which the executable forbids.
  const documented = new Elysia({ aot: false }).use(app).use(plugin);
  const response = await documented.handle(new Request("http://keelson/swagger/json"));
  const text = await response.text();
  if (!response.ok) throw new Error(`could not write the OpenAPI document: ${text}`);
  return `${text}\n`;
}

/** The errors that every operation may return. */
const commonProblems: readonly ProblemKind[] = [
  "bad-request",
  "unauthorized",
  "forbidden",
  "misdirected",
  "too-many-requests",
  "quota-exceeded",
  "internal",
  "unavailable",
  "timeout",
];

/** Returns the error statuses of an operation, and the kinds of errors for each. */
function problemsOf(operation: Operation): Map<number, ProblemKind[]> {
  const kinds = new Set<ProblemKind>([...commonProblems, ...operation.problems]);
  if (operation.tail !== undefined)
    for (const kind of ["bad-escape", "dot-segment", "empty-key"] as const) kinds.add(kind);
  // A path parameter that is empty or contains a slash makes the request match another route, or none.
  if (Object.keys(operation.pathParameters).length > 0) kinds.add("not-found").add("method-not-allowed");
  if (operation.body !== undefined) kinds.add("too-large").add("bad-body").add("unsupported-encoding");
  if (operation.body?.kind === "json") kinds.add("unsupported-media-type");
  if (operation.write === "replicated") kinds.add("idempotency-key-reused").add("idempotency-full");
  return Map.groupBy(kinds, (kind) => problemKinds[kind].status);
}

/** Whether `name` is the base64url form of another field, as `key64` is of `key`. */
function isEncodedForm(name: string, fields: object): boolean {
  return name.endsWith("64") && name.slice(0, -2) in fields;
}

function parametersOf(place: "path" | "query", parameters: Parameters, schemas: Schemas): Json[] {
  return Object.entries(parameters).map(([name, { schema, description, example, mayBeEmpty, required }]) => ({
    name,
    in: place,
    description: isEncodedForm(name, parameters)
      ? `${description} Cannot be combined with \`${name.slice(0, -2)}\`.`
      : description,
    required: place === "path" || required === true,
    ...(place === "query" && mayBeEmpty === true ? { allowEmptyValue: true } : {}),
    schema: shapeOf(schema, schemas),
    example,
  }));
}

const idempotencyKeyHeader: HeaderDescription = {
  pattern: idempotencyKeyPattern.source,
  description:
    "1 to 128 printable ASCII characters. A request that is retried with the same key within 15 minutes is applied only once and returns the original response.",
};

function headerParametersOf(operation: Operation): Json[] {
  const headers = {
    ...operation.headers,
    ...(operation.write === "replicated" ? { "Idempotency-Key": idempotencyKeyHeader } : {}),
  };
  return Object.entries(headers).map(([name, { description, example, pattern }]) => ({
    name,
    in: "header",
    description,
    required: false,
    schema: { type: "string", ...(pattern === undefined ? {} : { pattern }) },
    example,
  }));
}

function mediaTypes(content: readonly Content[], schemas: Schemas): Json {
  return Object.fromEntries(
    content.map((form) => {
      if (form.kind === "json") return ["application/json", { schema: shapeOf(form.schema, schemas) }];
      if (form.kind === "raw") {
        return [
          form.mediaType,
          { schema: { type: "string", format: "binary", description: form.description } },
        ];
      }
      // OpenAPI 3.0 cannot describe a stream. So the schema describes one item: a JSON line, or a server-sent event's
      // data.
      return [form.mediaType, { schema: shapeOf(form.schema, schemas), "x-stream": form.description }];
    }),
  );
}

function headersOf(headers: Readonly<Record<string, HeaderDescription>> = {}): Json {
  return {
    ...Object.fromEntries(
      Object.entries(headers).map(([name, { description, example }]) => [
        name,
        { description, schema: { type: "string" }, example },
      ]),
    ),
    "X-Request-Id": {
      description: "The request ID, which also appears in logs and error responses.",
      schema: { type: "string" },
    },
  };
}

/** Returns the `detail` of the operation's route. */
function describe(operation: Operation, schemas: Schemas): Json {
  const { tail, body } = operation;
  const responses: Json = {};
  for (const [status, answer] of Object.entries(operation.answers)) {
    responses[status] = {
      description: answer.description,
      headers: headersOf(answer.headers),
      ...(answer.content === undefined ? {} : { content: mediaTypes(answer.content, schemas) }),
    };
  }
  for (const [status, kinds] of problemsOf(operation)) {
    const retries = status === 429 || status === 503;
    responses[status] = {
      description: kinds.map((kind) => `${problemKinds[kind].title} (${kind}).`).join(" "),
      headers: headersOf(
        retries ? { "Retry-After": { description: "Number of seconds to wait before retrying." } } : {},
      ),
      content: { "application/problem+json": { schema: shapeOf(ProblemShape, schemas) } },
    };
  }
  return {
    operationId: operation.id,
    tags: [operation.tag],
    summary: operation.summary,
    description: operation.description,
    parameters: [
      ...(tail === undefined
        ? []
        : [
            {
              name: tail.name,
              in: "path",
              required: true,
              description: tail.description,
              schema: { type: "string", minLength: 1, pattern: tail.pattern },
              example: tail.example,
              "x-takes-slashes": true,
            },
          ]),
      ...parametersOf("path", operation.pathParameters, schemas),
      ...parametersOf("query", operation.query, schemas),
      ...headerParametersOf(operation),
    ],
    requestBody: body === undefined ? undefined : requestBodyOf(operation, schemas),
    responses,
    "x-permission": operation.rules.permission,
    "x-examples": operation.examples,
  };
}

function requestBodyOf(operation: Operation, schemas: Schemas): Json {
  const body = operation.body!;
  if (body.kind === "raw") {
    return {
      required: !body.mayBeEmpty,
      description: body.description,
      content: { "application/octet-stream": { schema: { type: "string", format: "binary" } } },
    };
  }
  const example = operation.examples.find((one) => one.body !== undefined)?.body;
  return {
    required: body.optional !== true,
    content: { "application/json": { schema: shapeOf(body.schema, schemas), example } },
  };
}

/**
 * Converts a schema to OpenAPI 3.0.3, which has neither constants nor the type null. Schemas with a name are
 * added to `schemas`, and the result refers to them.
 */
function shapeOf({ $id, ...schema }: TSchema, schemas: Schemas): Json {
  if ($id !== undefined) {
    const known = schemas[$id];
    // A schema can contain itself. The empty entry stops the recursion.
    if (known === undefined) schemas[$id] = {};
    if (known === undefined || Object.keys(known).length > 0) {
      // Cloning drops TypeBox's "optional" symbol, so that optional and required uses of a schema compare
      // equal.
      const shape = structuredClone(shapeOf(schema as TSchema, schemas));
      assert(known === undefined || isDeepStrictEqual(known, shape), () => `duplicate schema name ${$id}`);
      schemas[$id] = shape;
    }
    return { $ref: `#/components/schemas/${$id}` };
  }
  const { $ref, const: constant, anyOf, properties, items, ...rest } = schema as Json;
  if ($ref !== undefined) return { $ref: `#/components/schemas/${$ref as string}` };
  const inner = (one: unknown): Json => shapeOf(one as TSchema, schemas);
  if (constant !== undefined) return { ...rest, enum: [constant] };
  if (items !== undefined) return { ...rest, items: inner(items) };
  if (properties !== undefined) {
    const shapes = Object.entries(properties as object).map(([name, one]) => [name, inner(one)] as const);
    return withByteRules({ ...rest, properties: Object.fromEntries(shapes) });
  }
  return anyOf === undefined ? rest : { ...rest, ...alternatives((anyOf as unknown[]).map(inner)) };
}

/** Adds the rules that `optionalBytes` enforces: the form of base64url fields, and never both `key` and `key64`. */
function withByteRules(shape: Json & { readonly properties: Record<string, Json> }): Json {
  const { properties } = shape;
  const encoded = Object.keys(properties).filter((name) => isEncodedForm(name, properties));
  if (encoded.length === 0) return shape;
  for (const name of encoded) properties[name] = { pattern: base64FieldPattern, ...properties[name] };
  const declared = (shape["not"] as { anyOf: unknown[] } | undefined)?.anyOf ?? [];
  const both = encoded.map((name) => ({ required: [name.slice(0, -2), name] }));
  return { ...shape, not: { anyOf: [...declared, ...both] } };
}

/**
 * Converts a union to OpenAPI 3.0: a null member becomes `nullable`, and a union of constants becomes an
 * `enum`.
 */
function alternatives(shapes: readonly Json[]): Json {
  const real = shapes.filter(({ type }) => type !== "null");
  if (real.length < shapes.length) {
    const only = real.length === 1 ? real[0]! : { anyOf: real };
    return "$ref" in only ? { nullable: true, allOf: [only] } : { ...only, nullable: true };
  }
  const constants = real.map((shape) => shape["enum"]);
  return constants.every(Array.isArray) ? { type: "string", enum: constants.flat() } : { anyOf: real };
}
