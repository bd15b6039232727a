/** Creates the services, which carry out the calls. All APIs of a member share them. */
import type { ServerOptions } from "../config/server-options";
import type { Logger } from "../base/log";
import { secrecyOf } from "../config/settings";
import { Member } from "../member/member";
import { Access } from "../service/auth/access";
import { AuthService } from "../service/auth/auth";
import { ClusterService } from "../service/rpc/cluster";
import { ElectionService } from "../service/locks/election";
import { HeldCalls } from "../service/auth/held-calls";
import { HttpLogins } from "../service/auth/http-logins";
import type { ServerPorts } from "./ports";
import { Issuers } from "../service/auth/oidc/issuers";
import { KvService } from "../service/kv/kv";
import { LeaseService } from "../service/rpc/lease";
import { LockService } from "../service/locks/lock";
import { MaintenanceService } from "../service/rpc/maintenance";
import { MigrationService } from "../service/rpc/migration";
import { QuotaService } from "../service/quotas/quotas";
import { needsChoice } from "../service/backups/encryption-choice";
import { SetupService } from "../service/setup/setup-service";
import { WatchService } from "../service/watch/watch";
import { HealthService } from "../service/rpc/grpc-health";
import { bindMethods, type BoundMethod, type BoundMethods } from "../api/methods";
import { ReflectionService } from "../service/rpc/reflection";
import type { Audit } from "../api/audit";
import { withAudit } from "../service/audit/audited-rpcs";
import { watchBackendOf } from "../service/watch/watch-backend";
import { systemClock } from "../base/system";
import { StoredSnapshots } from "../service/snapshots/stored-snapshots";
import { StandbyTakeover } from "../service/standby/takeover";
import { StandbyGuard } from "./standby/guard";
import { createStandby } from "./standby/standby";

/** Creates the services, and the method table that gRPC and the gateway use. */
export function createServices(
  member: Member,
  options: ServerOptions,
  { adminToken, jwt }: Pick<ServerPorts, "adminToken" | "jwt">,
  log: Logger,
  audit: Audit,
) {
  const health = new HealthService();
  const kv = new KvService(member, {
    txnOpsMax: options.txnOpsMax,
    requestBytesMax: options.requestBytesMax,
    slowRead: (fields) => log.warn("apply request took too long", fields),
  });
  const lease = new LeaseService(member);
  const issuers = new Issuers(member, log, ownSecretFiles(options));
  member.conditions.add(() => issuers.condition());
  const requiresAuth = options.managed?.isSecure === true;
  const guard = new StandbyGuard(member, options, adminToken, log);
  const access = new Access(member, {
    audit,
    isRequired: requiresAuth,
    issuers,
    tokenTtlMs: options.tokenTtlMs,
    jwt,
    isClosedStandby: () => guard.isClosed,
  });
  const heldCalls = new HeldCalls(member, access.root);
  const watching = watchBackendOf(member, audit, heldCalls);
  const programs = {
    range: kv.range.bind(kv),
    deleteRange: kv.deleteRange.bind(kv),
    txn: kv.txn.bind(kv),
    leaseGrant: lease.leaseGrant.bind(lease),
    discardLease: lease.discard.bind(lease),
  };
  const auth = new AuthService(member, access, options.bcryptCost);
  const snapshots = new StoredSnapshots(member, () => systemClock.wallMs());
  const standby = createStandby(member, options, log, snapshots);
  const services = {
    snapshots,
    audit,
    issuers,
    kv,
    lease,
    watch: new WatchService(watching),
    cluster: new ClusterService(member),
    maintenance: new MaintenanceService(member),
    lock: new LockService(programs, watching),
    quotas: new QuotaService(member, audit),
    setup: new SetupService({
      member,
      audit,
      bcryptCost: options.bcryptCost,
      requiresAuth,
      needsEncryptionChoice: needsChoice(options),
    }),
  };
  const methods = bindMethods({
    ...services,
    auth,
    move: new MigrationService(
      member,
      audit,
      requiresAuth,
      new StandbyTakeover(member, audit, standby.storeSnapshot),
    ),
    election: new ElectionService(programs, watching),
    health,
    reflection: new ReflectionService(),
  });

  return {
    auth,
    services,
    methods: withAudit(
      guard.guard(heldCalls.guard(requiresAuth ? withPrivateReflection(methods) : methods)),
      audit,
    ),
    standby: standby.supervisor,
    guard,
    health,
    access,
    logins: new HttpLogins(member, access, options.namesUsers, issuers, adminToken),
  };
}

/** The files that an issuer's settings must not name, because their content would be sent to the issuer. */
function ownSecretFiles({ effectiveFlags, jwt, s3, restoreIdentityFile }: ServerOptions): string[] {
  const flags = Object.entries(effectiveFlags).filter(([name]) =>
    ["file", "key-file", "password-file"].includes(secrecyOf(name) ?? ""),
  );
  // Add these paths explicitly, because the flags redact an unusual path whose file does not exist yet.
  const others = [s3.credentialsFile, restoreIdentityFile, jwt?.privateKeyFile];
  return [...new Set([...flags.map(([, path]) => path), ...others.flatMap((path) => path || [])])];
}

function withPrivateReflection(methods: BoundMethods): BoundMethods {
  const guarded = (bound: BoundMethod): BoundMethod => ({
    ...bound,
    method: { ...bound.method, permission: "user" },
  });
  return new Map(
    [...methods].map(([path, bound]) => [
      path,
      path.startsWith("/grpc.reflection.") ? guarded(bound) : bound,
    ]),
  );
}

export type Services = ReturnType<typeof createServices>["services"];
