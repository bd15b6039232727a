/** Writes the OpenAPI document. That takes about 0.3 s, and needs no login. */
import { serveJobs } from "../base/worker-thread";
import { operations } from "./operations/all";
import { type RequestSteps, Router } from "./router";

// This router serves no requests.
serveJobs(() => new Router(operations, {} as RequestSteps).writeDocument());
