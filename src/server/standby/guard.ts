/**
 * Keeps a standby from serving a protected source's data to other machines without credentials. It covers gRPC and the
 * gateway. REST and the console never admit such callers (`transport/http/access/admin-access.ts`).
 */
import type { Call } from "../../api/call";
import type { BoundMethod, BoundMethods } from "../../api/methods";
import { refuse } from "../../base/errors";
import type { ServerOptions } from "../../config/server-options";
import type { MemberWith } from "../../member/member";
import { isLocalClient } from "../../member/requests/client-address";
import { openClientEndpointOf, openPeerEndpointOf } from "../exposure";

export class StandbyGuard {
  readonly #hasOpenListener: boolean;

  constructor(
    private readonly member: MemberWith<"state">,
    options: ServerOptions,
  ) {
    this.#hasOpenListener = openClientEndpointOf(options) !== undefined;
  }

  get isRejecting(): boolean {
    const { standby, auth } = this.member.state;
    return this.#hasOpenListener && !auth.enabled && standby.active?.needsCredentials === true;
  }

  /** Methods that read no keys are guarded too, because a caller could otherwise make itself root. */
  guard(methods: BoundMethods): BoundMethods {
    if (!this.#hasOpenListener) return methods;
    return new Map(
      [...methods].map(([path, bound]) => [path, path.startsWith("/grpc.") ? bound : this.#guarded(bound)]),
    );
  }

  #rejects(call: Call): boolean {
    return this.isRejecting && !isLocalClient(call.remote);
  }

  #guarded(bound: BoundMethod): BoundMethod {
    const { method } = bound;
    const rejection = () => Promise.reject(refuse("standbyUnprotected"));
    if (bound.kind === "unary")
      return {
        method,
        kind: "unary",
        handle: (request, call) => (this.#rejects(call) ? rejection() : bound.handle(request, call)),
      };
    return {
      method,
      kind: "stream",
      handle: (stream, call) => (this.#rejects(call) ? rejection() : bound.handle(stream, call)),
    };
  }
}

/** Anyone who can act as a member can fetch all data, so such a leader must not copy a source that requires credentials. */
export function requireProtectedPeers(options: ServerOptions): void {
  const open = openPeerEndpointOf(options);
  if (open === undefined || (options.standby?.login ?? options.standby?.tls.certFile) === undefined) return;
  throw new Error(
    `the source requires credentials, but anyone who can reach ${open.url} could read the copy; use --cluster-secret-file or --peer-client-cert-auth`,
  );
}
