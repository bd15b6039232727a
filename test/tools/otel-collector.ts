/** The OpenTelemetry Collector. Its build takes several minutes, so only tests of the full level may use it. */
import { join } from "node:path";
import { goTool } from "./go";

export const otelCollectorTool = goTool("otel-collector", join(import.meta.dir, "otel-collector"), ".");
