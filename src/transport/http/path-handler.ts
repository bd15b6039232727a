import type { IncomingMessage, ServerResponse } from "node:http";
import type { Denial } from "./access/browser-access";

/** Handles a group of paths, such as the REST API or the console. `target` is the request's raw path and query. */
export interface PathHandler {
  /** Whether this handler serves the request target. */
  owns(target: string): boolean;
  handle(request: IncomingMessage, response: ServerResponse): Promise<void>;
  /** Returns the HTTP methods that are allowed for the target's path. */
  methodsOf?(target: string): Promise<readonly string[]>;
  /** Answers a refused request in this handler's error format. Without this method, the answer is plain text. */
  reject?(request: IncomingMessage, response: ServerResponse, denial: Denial): Promise<void>;
}
