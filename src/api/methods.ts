/**
 * The table of all RPCs (E2, E4, E5, E17). It is used by gRPC, the JSON gateway, reflection and metrics. It also says
 * which permission each RPC needs, and whether a learner serves it.
 */
import type { DescMessage, DescMethod, DescService } from "@bufbuild/protobuf";
import { Election } from "../proto/gen/etcd/election_pb";
import { Lock } from "../proto/gen/etcd/lock_pb";
import { Auth, Cluster, KV, Lease, Maintenance, Watch } from "../proto/gen/etcd/rpc_pb";
import { Health } from "../proto/gen/grpc/health_pb";
import { ServerReflection } from "../proto/gen/grpc/reflection_pb";
import { Move } from "../proto/gen/keelson/move_pb";
import { assert } from "../base/assert";
import { GrpcCode, StoreError } from "../base/errors";
import type { StreamHandler, UnaryHandler } from "./call";

/**
 * What a caller must be allowed to do while authentication is on (E17).
 * - `open`: no login needed;
 * - `user`: any logged-in user;
 * - `read`, `write`: that permission on the request's key range (`write` with prev_kv needs read as well);
 * - `txn`: each compare, range, put and delete inside, nested ones too;
 * - `watch`: read on the range of each create request;
 * - `lease-write`: write on every key attached to the lease;
 * - `lease-read`: any logged-in user, and read on the attached keys when the answer shows them;
 * - `leases-read`: read on every key of every lease;
 * - `own-user`, `own-role`: root, or the user itself, or a holder of the role;
 * - `alarm`: any logged-in user may list, only root may change;
 * - `inner`: no check of its own, because the call only makes other calls, which are checked (lock, election);
 * - `root`: holders of the role root;
 * - `auth`: like `root`, but checked by the Auth service against the latest users and roles.
 */
export type Permission =
  | "open"
  | "user"
  | "read"
  | "write"
  | "txn"
  | "watch"
  | "lease-write"
  | "lease-read"
  | "leases-read"
  | "own-user"
  | "own-role"
  | "alarm"
  | "inner"
  | "root"
  | "auth";

/** Whether a learner serves a call. "serializable" means only if the request has `serializable` set. */
type LearnerRule = "serve" | "serializable" | "refuse";

/** The values of the label `grpc_type` in the `grpc_server_*` metrics. */
type GrpcType = "unary" | "server_stream" | "client_stream" | "bidi_stream";

/** The conditions for serving a call. */
export interface Rules {
  readonly permission: Permission;
  readonly learner: LearnerRule;
  /** True if a member serves the call before it has received the cluster's data, and so without authentication. */
  readonly withoutData?: boolean;
  /** True if a fenced member serves the call, because it helps to diagnose that member. */
  readonly whenFenced?: boolean;
}

/** One RPC. */
export interface Method extends Rules {
  readonly desc: DescMethod;
  /**
   * An RPC that requires root is authorized on current state, so it needs a quorum. True for those that cannot change
   * the cluster without one: a member that has no leader authorizes them on the state that it has.
   */
  readonly worksWithoutQuorum: boolean;
  readonly kind: DescMethod["methodKind"];
  /** The HTTP/2 `:path`, such as "/etcdserverpb.KV/Range". */
  readonly path: string;
  /** More HTTP/2 paths for the same RPC, such as those of `grpc.reflection.v1alpha`. */
  readonly pathAliases: readonly string[];
  /**
   * The paths in the JSON gateway, which take POST requests. The first is the usual one,
   * the others are etcd's aliases.
   */
  readonly gatewayPaths: readonly string[];
  /** The labels of this RPC in the `grpc_server_*` metrics. */
  readonly labels: {
    readonly grpc_type: GrpcType;
    readonly grpc_service: string;
    readonly grpc_method: string;
  };
}

interface Facts extends Omit<Rules, "learner"> {
  readonly gateway?: readonly string[];
  /** The default is `refuse`, because a learner refuses most calls. */
  readonly learner?: LearnerRule;
  readonly worksWithoutQuorum?: true;
}

type FactsOf<Service extends Pick<DescService, "method">> = Record<keyof Service["method"], Facts>;

const grpcTypes = {
  unary: "unary",
  server_streaming: "server_stream",
  client_streaming: "client_stream",
  bidi_streaming: "bidi_stream",
} as const satisfies Record<DescMethod["methodKind"], GrpcType>;

function declare<Service extends Pick<DescService, "typeName" | "method">>(
  service: Service,
  facts: FactsOf<Service>,
  aliases: readonly string[] = [],
): readonly Method[] {
  const rows = facts as Readonly<Record<string, Facts>>;
  return Object.values(service.method as Record<string, DescMethod>).map((desc) => {
    const row = rows[desc.localName]!;
    return {
      desc,
      kind: desc.methodKind,
      path: `/${service.typeName}/${desc.name}`,
      pathAliases: aliases.map((typeName) => `/${typeName}/${desc.name}`),
      gatewayPaths: row.gateway ?? [],
      permission: row.permission,
      learner: row.learner ?? "refuse",
      withoutData: row.withoutData === true,
      whenFenced: row.whenFenced === true,
      worksWithoutQuorum: row.worksWithoutQuorum === true,
      labels: {
        grpc_type: grpcTypes[desc.methodKind],
        grpc_service: service.typeName,
        grpc_method: desc.name,
      },
    };
  });
}

/** The protobuf descriptor of each service. {@link bindMethods} uses the same keys for the handlers. */
const serviceDescriptors = {
  kv: KV,
  watch: Watch,
  lease: Lease,
  cluster: Cluster,
  maintenance: Maintenance,
  auth: Auth,
  lock: Lock,
  election: Election,
  move: Move,
  health: Health,
  reflection: ServerReflection,
} as const;

type ServiceKey = keyof typeof serviceDescriptors;

const rootWithoutQuorum = { permission: "root", worksWithoutQuorum: true } as const;

const table: Readonly<Record<ServiceKey, readonly Method[]>> = {
  kv: declare(KV, {
    range: { gateway: ["/v3/kv/range"], permission: "read", learner: "serializable" },
    rangeStream: { permission: "read" },
    put: { gateway: ["/v3/kv/put"], permission: "write" },
    deleteRange: { gateway: ["/v3/kv/deleterange"], permission: "write" },
    txn: { gateway: ["/v3/kv/txn"], permission: "txn" },
    compact: { gateway: ["/v3/kv/compaction"], permission: "root" },
  }),
  watch: declare(Watch, {
    watch: { gateway: ["/v3/watch"], permission: "watch" },
  }),
  lease: declare(Lease, {
    leaseGrant: { gateway: ["/v3/lease/grant"], permission: "user" },
    leaseRevoke: { gateway: ["/v3/lease/revoke", "/v3/kv/lease/revoke"], permission: "lease-write" },
    leaseKeepAlive: { gateway: ["/v3/lease/keepalive"], permission: "lease-write" },
    leaseTimeToLive: {
      gateway: ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"],
      permission: "lease-read",
    },
    leaseLeases: { gateway: ["/v3/lease/leases", "/v3/kv/lease/leases"], permission: "leases-read" },
  }),
  cluster: declare(Cluster, {
    memberAdd: { gateway: ["/v3/cluster/member/add"], permission: "root" },
    memberRemove: { gateway: ["/v3/cluster/member/remove"], permission: "root" },
    memberUpdate: { gateway: ["/v3/cluster/member/update"], permission: "root" },
    memberList: { gateway: ["/v3/cluster/member/list"], permission: "user" },
    memberPromote: { gateway: ["/v3/cluster/member/promote"], permission: "root" },
  }),
  maintenance: declare(Maintenance, {
    alarm: { gateway: ["/v3/maintenance/alarm"], permission: "alarm" },
    status: { gateway: ["/v3/maintenance/status"], permission: "user", learner: "serve", withoutData: true },
    defragment: { gateway: ["/v3/maintenance/defragment"], ...rootWithoutQuorum },
    hash: { gateway: ["/v3/maintenance/hash"], ...rootWithoutQuorum, whenFenced: true },
    hashKV: { gateway: ["/v3/maintenance/hashkv"], ...rootWithoutQuorum, whenFenced: true },
    snapshot: { gateway: ["/v3/maintenance/snapshot"], ...rootWithoutQuorum, learner: "serve" },
    moveLeader: { gateway: ["/v3/maintenance/transfer-leadership"], ...rootWithoutQuorum },
    downgrade: { gateway: ["/v3/maintenance/downgrade"], ...rootWithoutQuorum },
  }),
  auth: declare(Auth, {
    authEnable: { gateway: ["/v3/auth/enable"], permission: "auth" },
    authDisable: { gateway: ["/v3/auth/disable"], permission: "auth" },
    authStatus: { gateway: ["/v3/auth/status"], permission: "open" },
    authenticate: { gateway: ["/v3/auth/authenticate"], permission: "open" },
    userAdd: { gateway: ["/v3/auth/user/add"], permission: "auth" },
    userGet: { gateway: ["/v3/auth/user/get"], permission: "own-user" },
    userList: { gateway: ["/v3/auth/user/list"], permission: "auth" },
    userDelete: { gateway: ["/v3/auth/user/delete"], permission: "auth" },
    userChangePassword: { gateway: ["/v3/auth/user/changepw"], permission: "auth" },
    userGrantRole: { gateway: ["/v3/auth/user/grant"], permission: "auth" },
    userRevokeRole: { gateway: ["/v3/auth/user/revoke"], permission: "auth" },
    roleAdd: { gateway: ["/v3/auth/role/add"], permission: "auth" },
    roleGet: { gateway: ["/v3/auth/role/get"], permission: "own-role" },
    roleList: { gateway: ["/v3/auth/role/list"], permission: "auth" },
    roleDelete: { gateway: ["/v3/auth/role/delete"], permission: "auth" },
    roleGrantPermission: { gateway: ["/v3/auth/role/grant"], permission: "auth" },
    roleRevokePermission: { gateway: ["/v3/auth/role/revoke"], permission: "auth" },
  }),
  lock: declare(Lock, {
    lock: { gateway: ["/v3/lock/lock"], permission: "inner" },
    unlock: { gateway: ["/v3/lock/unlock"], permission: "inner" },
  }),
  election: declare(Election, {
    campaign: { gateway: ["/v3/election/campaign"], permission: "inner" },
    proclaim: { gateway: ["/v3/election/proclaim"], permission: "inner" },
    leader: { gateway: ["/v3/election/leader"], permission: "inner" },
    observe: { gateway: ["/v3/election/observe"], permission: "inner" },
    resign: { gateway: ["/v3/election/resign"], permission: "inner" },
  }),
  move: declare(Move, { moveIn: { permission: "root" } }),
  // A learner also refuses calls of the health service, as in etcd (E4).
  health: declare(Health, {
    check: { permission: "open", withoutData: true },
    list: { permission: "open", withoutData: true },
    watch: { permission: "open", withoutData: true },
  }),
  reflection: declare(
    ServerReflection,
    { serverReflectionInfo: { permission: "open", learner: "serve", withoutData: true } },
    ["grpc.reflection.v1alpha.ServerReflection"],
  ),
};

/** Every RPC, in the order of the services' declarations. */
export const methods: readonly Method[] = Object.values(table).flat();

/** Returns the rules of an RPC. The REST API uses this to apply the same rules to its equivalent operation. */
export function rulesOf(rpc: DescMethod): Rules {
  const method = methods.find(({ desc }) => desc === rpc);
  assert(method !== undefined, `${rpc.name} is not in the method table`);
  return method;
}

type Shape = Pick<DescMethod, "input" | "output" | "methodKind">;

type HandlerOf<M extends Shape> = M["methodKind"] extends "unary"
  ? UnaryHandler<M["input"], M["output"]>
  : StreamHandler<M["input"], M["output"]>;

/** The handlers of one service. Each is optional and is named after its RPC's `localName`, such as `deleteRange`. */
type ServiceHandlers<Rpcs> = {
  [Name in keyof Rpcs]?: Rpcs[Name] extends Shape ? HandlerOf<Rpcs[Name]> : never;
};

/** The handlers of all services. RPCs without a handler fail with the code Unimplemented. */
export type Services = {
  readonly [Key in ServiceKey]?: ServiceHandlers<(typeof serviceDescriptors)[Key]["method"]>;
};

/** An RPC and its handler. `handle` is already bound to its service. */
export type BoundMethod =
  | {
      readonly method: Method;
      readonly kind: "unary";
      readonly handle: UnaryHandler<DescMessage, DescMessage>;
    }
  | {
      readonly method: Method;
      readonly kind: "stream";
      readonly handle: StreamHandler<DescMessage, DescMessage>;
    };

/** The bound methods by HTTP/2 path, including aliases. */
export type BoundMethods = ReadonlyMap<string, BoundMethod>;

/**
 * Connects the RPCs with their handlers. RPCs without a handler are left out; calls to
 * them get {@link unimplemented}.
 */
export function bindMethods(services: Services): BoundMethods {
  const bound = new Map<string, BoundMethod>();
  for (const key of Object.keys(table) as ServiceKey[]) {
    const service = services[key] as Readonly<Record<string, unknown>> | undefined;
    if (service === undefined) continue;
    for (const method of table[key]) {
      const handler = service[method.desc.localName];
      if (typeof handler !== "function") continue;
      const entry = bindOne(method, handler.bind(service));
      bound.set(method.path, entry);
      for (const alias of method.pathAliases) bound.set(alias, entry);
    }
  }
  return bound;
}

function bindOne(method: Method, handle: unknown): BoundMethod {
  return method.kind === "unary"
    ? { method, kind: "unary", handle: handle as UnaryHandler<DescMessage, DescMessage> }
    : { method, kind: "stream", handle: handle as StreamHandler<DescMessage, DescMessage> };
}

/**
 * Returns the error for a path without a handler, with etcd's text. The method name is what follows the last
 * slash. A path without a service name is malformed.
 */
export function unimplemented(bound: BoundMethods, path: string): StoreError {
  const slash = path.lastIndexOf("/");
  if (!path.startsWith("/") || slash <= 0) {
    return new StoreError(GrpcCode.unimplemented, `malformed method name: ${JSON.stringify(path)}`);
  }
  const service = path.slice(1, slash);
  const known = [...bound.keys()].some((candidate) => candidate.startsWith(`/${service}/`));
  return new StoreError(
    GrpcCode.unimplemented,
    known ? `unknown method ${path.slice(slash + 1)} for service ${service}` : `unknown service ${service}`,
  );
}
