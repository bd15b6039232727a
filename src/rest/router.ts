/** The Elysia app: it routes a request to its operation, runs the steps of the request, and makes the response. */
import { type Context, Elysia, NotFoundError } from "elysia";
import { basePath } from "../api/paths";
import { assert } from "../base/assert";
import { OnDemandThread } from "../base/worker-thread";
import { type Answer, jsonHeaders } from "../api/http/answer";
import { Problem } from "../api/http/problem";
import { checkBody } from "./body-checks";
import type { Exchange } from "./exchange";
import type { Operation } from "./operation";
import { unknownPathAdvice } from "./path-advice";

/** What is done with a request once its operation is known. */
export interface RequestSteps {
  /** Admits the request and reads its input. */
  read(operation: Operation, exchange: Exchange): Promise<void>;
  handle(operation: Operation, exchange: Exchange): Promise<Answer>;
  /** Converts an error of any step to a problem document. */
  refuse(exchange: Exchange, error: unknown): Answer;
}

const documentPath = `${basePath}/openapi.json`;
const methodsInOrder = ["GET", "HEAD", "PUT", "POST", "DELETE"];
const documentWriter = new OnDemandThread<undefined>(
  () => new Worker(new URL("./openapi-worker.ts", import.meta.url), { smol: true }),
  0,
);
const hidden = { config: {}, detail: { hide: true } };

/**
 * A URL parser resolves dot segments and backslashes, so `/history/a/../../keys` would reach another operation. No route
 * has such characters outside its parameters, and parameters are read from the raw path. So they can be masked.
 */
const normalizable = /[^\w/.-]|(?<=\/)\./g;

class RoutedRequest extends Request {
  /** Set if the response has no complete body, which a `Response` could carry. See README.md. */
  streamed: Answer | undefined;

  constructor(readonly exchange: Exchange) {
    super(`http://keelson${exchange.rawPath.replace(normalizable, "~")}`, {
      // No route takes OPTIONS. It stands for all other methods, some of which a `Request` may not have.
      method: methodsInOrder.includes(exchange.method) ? exchange.method : "OPTIONS",
    });
  }
}

function routed(request: Request): RoutedRequest {
  assert(request instanceof RoutedRequest, "a request bypassed the router");
  return request;
}

function respond(request: Request, set: Context["set"], answer: Answer): string | Uint8Array | undefined {
  set.status = answer.status;
  Object.assign(set.headers, answer.headers);
  if (answer.body !== undefined && typeof answer.body !== "function") return answer.body;
  routed(request).streamed = answer;
  return undefined;
}

/**
 * The routes of an operation in Elysia's syntax; the first is the documented one. A key may contain slashes, which only
 * a wildcard matches, and OpenAPI has no wildcards.
 */
function routesOf({ path, tail }: Operation): string[] {
  const named = basePath + path.replace(/\{(\w+)\}/g, ":$1");
  return tail === undefined ? [named] : [named, basePath + path.replace(/\{.*/, "*")];
}

export class Router {
  /** With its option `aot`, Elysia would compile handlers from strings, which the executable forbids. */
  readonly app = new Elysia({ strictPath: true, aot: false });
  #text: Promise<string> | undefined;

  /** `describe` returns the `detail` of a route. Only the router from which the OpenAPI document is written needs it. */
  constructor(
    private readonly operations: readonly Operation[],
    steps: RequestSteps,
    describe?: (operation: Operation) => Record<string, unknown>,
  ) {
    this.app
      .onError(({ request, set, error }) => {
        const { exchange } = routed(request);
        const cause = error instanceof NotFoundError ? this.#unknownPath(exchange) : error;
        return respond(request, set, steps.refuse(exchange, cause));
      })
      .get(documentPath, async () => new Response(await this.document(), { headers: jsonHeaders }), hidden);
    const methods = new Map<string, string[]>([[documentPath, ["GET"]]]);
    for (const operation of operations) {
      for (const [position, route] of routesOf(operation).entries()) {
        methods.set(route, [...(methods.get(route) ?? []), operation.method]);
        this.app.route(
          operation.method,
          route,
          async ({ request, set }) =>
            respond(request, set, await steps.handle(operation, routed(request).exchange)),
          {
            config: {},
            detail: position === 0 && describe ? describe(operation) : hidden.detail,
            transform: async ({ request }) => {
              await steps.read(operation, routed(request).exchange);
            },
            beforeHandle: ({ request }) => {
              if (operation.body?.kind === "json")
                checkBody(operation.body.schema, routed(request).exchange.body);
            },
          },
        );
      }
    }
    for (const [route, taken] of methods) this.#refuseOtherMethods(route, taken);
  }

  /** Names a request that was rejected before routing, for the audit log. */
  operationOf(method: string, rawPath: string): Operation | undefined {
    const given = rawPath.slice(basePath.length).split("/");
    const matches = this.operations.filter((operation) => {
      if (operation.method !== method) return false;
      const wanted = operation.path.split("/");
      const fits =
        operation.tail === undefined ? given.length === wanted.length : given.length >= wanted.length;
      return fits && wanted.every((part, at) => part.startsWith("{") || part === given[at]);
    });
    return matches.find(({ path }) => !path.includes("{")) ?? matches[0];
  }

  #unknownPath({ line }: Exchange): Problem {
    const fix = unknownPathAdvice(this.operations, line);
    // Released commands recognize a member that lacks an operation by this detail, so it must not change.
    return new Problem("not-found", "API path not found.", fix === undefined ? {} : { fix });
  }

  #refuseOtherMethods(route: string, taken: readonly string[]): void {
    const allow = methodsInOrder
      .filter((method) => taken.includes(method === "HEAD" ? "GET" : method))
      .join(", ");
    this.app.all(
      route,
      ({ request }) => {
        const { plain, line } = routed(request).exchange;
        // `GET /protected/` matches the route of `/protected/{prefix}`, but its mistake is the slash.
        const fix = /^\/\w+\/$/.test(line.path) ? unknownPathAdvice(this.operations, line) : undefined;
        throw new Problem("method-not-allowed", `Method ${plain.method} is not allowed for this path.`, {
          ...(fix !== undefined && { fix }),
          headers: { allow },
        });
      },
      hidden,
    );
  }

  /** Returns the OpenAPI document as JSON text. A failed attempt is not remembered. */
  document(): Promise<string> {
    return (this.#text ??= documentWriter.run<string>(undefined).catch((error: unknown) => {
      this.#text = undefined;
      throw error;
    }));
  }

  async answer(exchange: Exchange): Promise<Answer> {
    const request = new RoutedRequest(exchange);
    const response = await this.app.fetch(request);
    const { status, headers } = response;
    return (
      request.streamed ?? {
        status,
        headers: headers.toJSON(),
        body: Buffer.from(await response.arrayBuffer()),
      }
    );
  }
}
