/** Versions that this build reports. */
import { version } from "../../package.json";

/** Keelson's own version. */
export const keelsonVersion: string = version;
/** Sent with every request. Web application firewalls block requests without this header. */
export const userAgent = `keelson/${version}`;
/**
 * The etcd release whose behaviour Keelson implements and is tested against. Status and /version report it,
 * because clients choose features by it (E19).
 */
export const etcdLevel = "3.7.4";
/** The cluster version and storage version that this build reports, in etcd's numbering. */
export const etcdClusterVersion = "3.7.0";

/** `release/compile.ts` replaces this name with a constant. It is undefined when the sources run. */
declare const KEELSON_COMPILER: "aot" | "jit" | undefined;
/** Whether this program was compiled ahead of time, or is compiled while it runs. */
export const compiler = typeof KEELSON_COMPILER === "undefined" ? "jit" : KEELSON_COMPILER;
