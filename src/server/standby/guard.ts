/**
 * Keeps a standby from being easier to read than its source. If the source requires credentials and a listener of this
 * member does not, the member has an admin token. Every API requires that, unless passwords protect the copy as well as the source.
 */
import type { Call } from "../../api/call";
import type { BoundMethod, BoundMethods, Method } from "../../api/methods";
import { sameText } from "../../base/crypto/same-text";
import { refuse } from "../../base/errors";
import type { Logger } from "../../base/log";
import { admitsAnyone, hasTls, type ServerOptions } from "../../config/server-options";
import { hasCredentials, standbyTokenFileOf } from "../../config/standby-settings";
import type { MemberWith } from "../../member/member";
import { openTokenFile } from "./token-file";

export class StandbyGuard {
  readonly #hasOpenListener: boolean;
  /** The source may require a certificate as well as a password, whereas this member has a listener without TLS. */
  readonly #dropsCertificate: boolean;
  #ownToken: string | undefined;

  constructor(
    private readonly member: MemberWith<"state">,
    private readonly options: ServerOptions,
    /** From `--admin-token-file`. */
    private readonly givenToken: { readonly value: string } | undefined,
    private readonly log: Logger,
  ) {
    const { listenClientEndpoints, listenClientHttpEndpoints, hasPasswordListeners, clientTls } = options;
    const listeners = [...listenClientEndpoints, ...(hasPasswordListeners ? [] : listenClientHttpEndpoints)];
    this.#hasOpenListener =
      options.managed?.isSecure !== true && listeners.some((endpoint) => admitsAnyone(endpoint, clientTls));
    this.#dropsCertificate = options.standby?.tls.certFile !== undefined && !listeners.every(hasTls);
  }

  /** The flags count too, because the leader records that it needs credentials only after the ports have opened. */
  get #isProtecting(): boolean {
    if (!this.#hasOpenListener) return false;
    const { active } = this.member.state.standby;
    return active !== undefined && (active.needsCredentials === true || hasCredentials(this.options.standby));
  }

  /** Whether callers need the admin token or a client certificate. */
  get isClosed(): boolean {
    if (!this.#isProtecting) return false;
    const { auth, standby } = this.member.state;
    return !auth.enabled || (this.#dropsCertificate && standby.active!.access?.isEnabled === true);
  }

  /** The file of the token that the member makes itself. Undefined while there is no such token. */
  get ownTokenFile(): string | undefined {
    const hasOwnToken = this.givenToken === undefined && this.#isProtecting;
    return hasOwnToken ? standbyTokenFileOf(this.options.dataDirectory) : undefined;
  }

  /** The member's current admin token, if it has one. */
  adminToken(): string | undefined {
    const file = this.ownTokenFile;
    return file === undefined ? this.givenToken?.value : (this.#ownToken ??= openTokenFile(file, this.log));
  }

  /** Whether `token` opens the RPCs. On other members, the admin token works only for REST and the console. */
  admits(token: string): boolean {
    return this.#isProtecting && sameText(token, this.adminToken()!);
  }

  /** Methods that read no keys are guarded too, because a caller could otherwise make itself root. */
  guard(methods: BoundMethods): BoundMethods {
    if (!this.#hasOpenListener) return methods;
    return new Map(
      [...methods].map(([path, bound]) => [path, path.startsWith("/grpc.") ? bound : this.#guarded(bound)]),
    );
  }

  #rejection({ path }: Method, call: Call): Promise<never> | undefined {
    if (!this.isClosed) return undefined;
    // Only keelson migrate calls this, and a promotion would end the protection.
    if (path.endsWith("/MoveIn")) return Promise.reject(refuse("standbyWouldOpen"));
    return call.caller.kind === "nobody" ? Promise.reject(refuse("standbyClosed")) : undefined;
  }

  #guarded(bound: BoundMethod): BoundMethod {
    const { method } = bound;
    if (bound.kind === "unary")
      return {
        method,
        kind: "unary",
        handle: (request, call) => this.#rejection(method, call) ?? bound.handle(request, call),
      };
    return {
      method,
      kind: "stream",
      handle: (stream, call) => this.#rejection(method, call) ?? bound.handle(stream, call),
    };
  }
}
