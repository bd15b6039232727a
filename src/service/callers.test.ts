import { expect, test } from "bun:test";
import type { Call } from "../api/call";
import type { AuthService } from "./auth/auth";
import type { ElectionService } from "./locks/election";
import type { HealthService } from "./rpc/grpc-health";
import type { ReflectionService } from "./rpc/reflection";
import type { ApiServices } from "./services";
import type { ClusterStatus } from "./status/cluster-status";

/** Whether a required parameter contains the caller. */
type SaysWho<Given extends readonly unknown[]> = Given extends readonly [infer First, ...infer Rest]
  ? First extends Pick<Call, "caller">
    ? true
    : SaysWho<Rest>
  : false;

/** The methods of a service that can be called without a caller. */
type Forgetful<Service> = {
  [Name in keyof Service]: Service[Name] extends (...given: infer Given) => unknown
    ? SaysWho<Given> extends true
      ? never
      : Name
    : never;
}[keyof Service];

interface AllServices extends ApiServices {
  readonly status: ClusterStatus;
  readonly auth: AuthService;
  readonly election: ElectionService;
  /** Only the server calls `setServing`. */
  readonly health: Omit<HealthService, "setServing">;
  readonly reflection: ReflectionService;
}

/** "all", or the names of the methods that can be called without a caller. */
type Told<Service> = [Forgetful<Service>] extends [never] ? "all" : Forgetful<Service>;

/** Why: permissions can only be checked where the caller is known. The type check names a method without a caller. */
test("every public method of every service is told who calls", () => {
  const told: { readonly [Key in keyof AllServices]: Told<AllServices[Key]> } = {
    store: "all",
    audit: "all",
    kv: "all",
    lease: "all",
    lock: "all",
    watch: "all",
    cluster: "all",
    maintenance: "all",
    history: "all",
    moments: "all",
    protection: "all",
    rollbacks: "all",
    space: "all",
    watchers: "all",
    browser: "all",
    overview: "all",
    snapshots: "all",
    jobs: "all",
    previews: "all",
    restores: "all",
    backups: "all",
    status: "all",
    activity: "all",
    auth: "all",
    election: "all",
    health: "all",
    reflection: "all",
  };
  expect(new Set(Object.values(told))).toEqual(new Set(["all"]));
});
