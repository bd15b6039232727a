/** Makes the RPCs of `--join`. If authentication is on, they need a login with the root role. */
import { withContext } from "../base/attempt";
import { GrpcClient, Unreachable, withoutEndpoint } from "../client/grpc-client";
import { names } from "../client/names";
import type { ClientTls } from "../client/tls";
import { GrpcCode, StoreError } from "../base/errors";
import { onlySecretOf, passwordWarningOf, readSmallFile } from "../base/files/secret-file";
import type { JoinLogin } from "../config/server-options";
import type { JoinIo } from "./join";

type Warn = (warning: string) => void;

const responseBytesMax = 4 * 1024 ** 2;

/**
 * Returns a function that connects and logs in for every RPC, because a token or a certificate could expire while the
 * join is waiting.
 */
export function callsAs(joinLogin: JoinLogin | undefined, tls: ClientTls, warn?: Warn): JoinIo["call"] {
  let password: string | undefined;
  return async (url, method, request, timeoutMs) => {
    // Read the password file here rather than at startup, so that a member that has already joined can start without
    // the file. Read it only once, because it may be a pipe.
    const login = joinLogin && { name: joinLogin.user, password: (password ??= passwordOf(joinLogin, warn)) };
    const client = new GrpcClient({
      endpoints: [url],
      tls,
      login,
      names,
      dialTimeoutMs: timeoutMs,
      responseBytesMax,
    });
    try {
      await client.logIn({ timeoutMs });
      return await client.call(method, request, { timeoutMs });
    } catch (error) {
      throw asJoinError(error);
    } finally {
      client.close();
    }
  };
}

/** Anything but a status from the server is `unavailable`, so the join is retried. The log line has the URL already. */
function asJoinError(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  const isOversized = error.code === GrpcCode.resourceExhausted && !error.definite;
  if (!(error instanceof Unreachable) && !isOversized) return error;
  return new StoreError(GrpcCode.unavailable, withoutEndpoint(error), false);
}

function passwordOf({ user, password, passwordFile }: JoinLogin, warn?: Warn): string {
  if (passwordFile === undefined) {
    if (password !== undefined) return password;
    throw new Error(
      `--join requires the password of ${user}: pass --join-password-file, or set ETCDCTL_PASSWORD`,
    );
  }
  return withContext(`--join-password-file: ${passwordFile}`, () => {
    const read = onlySecretOf(readSmallFile(passwordFile), "password");
    const warning = passwordWarningOf(read, user);
    if (warning !== undefined) warn?.(`--join-password-file: ${passwordFile}: ${warning}`);
    return read;
  });
}
