/** Selects the RPCs to audit, and describes their requests for the audit log. */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { type Audit, type AuditEvent, isDenial } from "../../api/audit";
import type { Call } from "../../api/call";
import type { BoundMethod, BoundMethods, Method } from "../../api/methods";
import { hexId } from "../../base/ids";
import { type AlarmRequest, AlarmRequest_AlarmAction } from "../../proto/gen/etcd/rpc_pb";

/** Root-only RPCs that are not audited here. MoveIn audits itself. The others change nothing and reveal no keys. */
const harmless = new Set(["AuthStatus", "UserList", "RoleList", "Hash", "HashKV", "MoveIn"]);
/** The request fields that may be logged. Passwords and values are deliberately absent. */
const shownFields = new Set(
  `name user role perm permType key rangeEnd options noPassword ID targetID memberID peerURLs isLearner revision action
   alarm version compare success failure requestRange requestPut requestDeleteRange`.split(/\s+/),
);
const charactersMax = 100;
const itemsMax = 3;

export function rpcEvent({ desc }: Pick<Method, "desc">, request: Message | undefined): AuditEvent {
  return {
    action: `${desc.parent.name}/${desc.name}`,
    detail: request === undefined ? undefined : described(desc.input, request),
  };
}

/** Formats the loggable fields of a request, such as `name="apps" permType=READ key="a"`. */
export function described(schema: DescMessage, message: object): string {
  const values = message as Readonly<Record<string, unknown>>;
  return schema.fields
    .filter(({ localName }) => shownFields.has(localName))
    .flatMap((field) => {
      const name = field.localName;
      const chosen = field.oneof && (values[field.oneof.localName] as { case?: string; value?: unknown });
      const given = chosen?.case === name ? chosen.value : values[name];
      const items: unknown[] = Array.isArray(given) ? given.slice(0, itemsMax) : [given];
      return items.map((value) => {
        if (field.enum !== undefined) return `${name}=${field.enum.value[value as number]?.name ?? value}`;
        if (!value) return "";
        if (field.message !== undefined) return described(field.message, value);
        if (typeof value === "bigint") return `${name}=${name.endsWith("ID") ? hexId(value) : value}`;
        const text = value instanceof Uint8Array ? Buffer.from(value.subarray(0, charactersMax)) : value;
        return String(text) === "" ? "" : `${name}=${JSON.stringify(String(text).slice(0, charactersMax))}`;
      });
    })
    .filter((text) => text !== "")
    .join(" ");
}

/** Wraps the administrative methods, so that their results are written to the audit log. */
export function withAudit(methods: BoundMethods, audit: Audit): BoundMethods {
  return new Map(
    [...methods].map(([path, bound]) => {
      const { permission, desc } = bound.method;
      const isAdministrative = ["root", "auth", "alarm"].includes(permission) && !harmless.has(desc.name);
      return [path, isAdministrative ? audited(bound, audit) : bound];
    }),
  );
}

function audited(bound: BoundMethod, audit: Audit): BoundMethod {
  const report = async <Result>(
    request: Message | undefined,
    call: Call,
    run: () => Promise<Result> | Result,
  ) => {
    // Capture the caller first: after the call, the connection may be closed or authentication disabled.
    const who = { caller: call.caller, remote: call.remote };
    const event = rpcEvent(bound.method, request);
    try {
      const result = await run();
      audit.record(who, event);
      return result;
    } catch (error) {
      // Authentication and permission failures are already audited through `MemberView.denied`.
      if (!isDenial(error)) audit.record(who, { ...event, error });
      throw error;
    }
  };
  if (bound.kind === "stream") {
    return {
      method: bound.method,
      kind: "stream",
      handle: (stream, call) => report(undefined, call, () => bound.handle(stream, call)),
    };
  }
  const onlyLists = (request: Message): boolean =>
    bound.method.permission === "alarm" && (request as AlarmRequest).action === AlarmRequest_AlarmAction.GET;
  return {
    method: bound.method,
    kind: "unary",
    handle: (request, call) =>
      onlyLists(request)
        ? bound.handle(request, call)
        : report(request, call, () => bound.handle(request, call)),
  };
}
