/**
 * Binds the client ports and reads the admin token and `--apply-file`. This runs before the member starts, so that a failure here leaves
 * no member data on disk.
 */
import { withContext } from "../base/attempt";
import type { ServerOptions } from "../config/server-options";
import type { Logger } from "../base/log";
import { reservedFor } from "../transport/connection-limit";
import { type BoundPorts, bindPorts } from "../transport/listener";
import { formatRemote, type RemoteEnd } from "../transport/remote-address";
import { tokenOf } from "../transport/http/access/admin-access";
import { listenerTls } from "../transport/tls/security";
import type { TlsAcceptorOptions } from "../transport/tls/tls-acceptor";
import { ApplyFile } from "./apply-file";
import { type JwtOptions, readJwtOptions } from "../service/auth/jwt";
import { ReloadedSecret } from "../service/auth/reloaded-secret";
import type { Findings } from "./start-files/named-files";
import { StartFiles } from "./start-files/start-files";
import type { ServerTls } from "./tls";
import { isDeletedMount, mountSourceOf } from "../base/files/file-mount";
import { pasteWarningOf, readSmallFile } from "../base/files/secret-file";

/** `remote` is the client's address and port. */
type RejectionListener = (cause: "tls" | "connection-limit", remote: string) => void;

export interface ServerPorts {
  readonly client: BoundPorts;
  /** Separate ports for HTTP/1.1 (--listen-client-http-urls). */
  readonly http?: BoundPorts;
  readonly metrics?: BoundPorts;
  /** Grants access to REST and the console. If undefined, only callers on this machine have access. */
  readonly adminToken: ReloadedSecret<string> | undefined;
  readonly jwt: ReloadedSecret<JwtOptions> | undefined;
  readonly startFiles: readonly StartFiles[];
  readonly applyFile: ApplyFile | undefined;
  /** Sets who is told about connections to the client ports that are rejected before their first request. */
  onRejected(listener: RejectionListener): void;
  /** Accepts no new connections. Open ones continue. */
  stopAccepting(): void;
  /** Closes the ports and all connections. */
  close(): Promise<void>;
}

/** Beside listeners for passwords, the client listeners keep HTTP/1.1: only they accept certificates and the gateway. */
export function servesOnlyGrpc({ listenClientHttpEndpoints, hasPasswordListeners }: ServerOptions): boolean {
  return listenClientHttpEndpoints.length > 0 && !hasPasswordListeners;
}

/** Binds all ports or none. Rejects with the reason, such as a port in use or a wrong address. */
export async function bindServerPorts(
  options: ServerOptions,
  log: Logger,
  tls: ServerTls,
): Promise<ServerPorts> {
  const bound: BoundPorts[] = [];
  let rejected: RejectionListener | undefined;
  const close = async (): Promise<void> => {
    await Promise.all(bound.map((ports) => ports.close()));
  };
  const bind = async (
    endpoints: ServerOptions["listenClientEndpoints"],
    protocols: TlsAcceptorOptions["protocols"],
    reserved = 0,
  ): Promise<BoundPorts> => {
    const tell = (cause: Parameters<RejectionListener>[0], connection: RemoteEnd): void => {
      if (endpoints !== options.listenMetricsEndpoints) rejected?.(cause, formatRemote(connection));
    };
    const takesPasswords = options.hasPasswordListeners && endpoints === options.listenClientHttpEndpoints;
    const ports = await bindPorts({
      urls: endpoints.map(({ url }) => url),
      reserved,
      ...listenerTls(
        tls.client,
        "client",
        protocols,
        log,
        (connection) => tell("tls", connection),
        takesPasswords,
      ),
      log: (message, fields) => log.warn(message, fields),
      onLimit: (socket) => tell("connection-limit", socket),
    });
    bound.push(ports);
    return ports;
  };
  const { listenClientEndpoints, listenClientHttpEndpoints, listenMetricsEndpoints } = options;
  const hasHttpPorts = listenClientHttpEndpoints.length > 0;
  const path = options.adminTokenFile;
  const readToken = (): string => tokenOf(readSmallFile(path!));
  const adminToken = path
    ? new ReloadedSecret(withContext(`--admin-token-file ${path}`, readToken))
    : undefined;
  const jwt = options.jwt && new ReloadedSecret(readJwtOptions(options.jwt));
  // A token that nobody knows. Without any, local callers would be accepted.
  const withdrawn = crypto.randomUUID();
  // A bind-mounted file stays readable after the host moves or deletes it, so check the mount source too.
  const mountAtStart = path && !isDeletedMount(path) && mountSourceOf(path);
  const allFiles = new StartFiles(options);
  const useToken = ({ adminToken: token, tokenMount }: Partial<Findings>): void => {
    const isUsable = token?.startsWith("#") === false && tokenMount === mountAtStart;
    allFiles.isTokenDisabled = !isUsable;
    if (isUsable) {
      if (adminToken?.replace(token)) log.info("reloaded the admin token");
    } else if (adminToken?.replace(withdrawn))
      log.warn("disabled the admin token: its file is missing, moved, unreadable, invalid or commented out");
  };
  if (path) useToken({ adminToken: adminToken!.value, tokenMount: mountSourceOf(path) });
  const startFiles = [
    allFiles,
    // Each secret has its own Worker, so that another file that hangs cannot keep a leaked secret valid.
    new StartFiles(options, "adminToken", (found) => found.isTemporary || useToken(found)),
    new StartFiles(options, "signingKey", (found) => {
      if (jwt?.replace(found.jwt)) log.info("reloaded the token signing key");
    }),
  ] as const;
  const warning = pasteWarningOf(adminToken?.value ?? "", "token");
  if (warning !== undefined) log.warn(`--admin-token-file ${path}: ${warning}`);
  const applyFile = ApplyFile.read(options, startFiles[0], log);
  try {
    return {
      adminToken,
      jwt,
      applyFile,
      client: await bind(listenClientEndpoints, servesOnlyGrpc(options) ? ["h2"] : ["http/1.1", "h2"]),
      ...(hasHttpPorts ? { http: await bind(listenClientHttpEndpoints, ["http/1.1"]) } : {}),
      ...(listenMetricsEndpoints.length > 0
        ? { metrics: await bind(listenMetricsEndpoints, ["http/1.1"], reservedFor.metrics) }
        : {}),
      startFiles,
      onRejected: (listener) => void (rejected = listener),
      stopAccepting: () => {
        for (const ports of bound) ports.stopAccepting();
      },
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}
