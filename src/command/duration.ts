export { formatDurationMs, parseDurationMs } from "../duration";
