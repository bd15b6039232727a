/** Logs in for the RPCs that `--join` makes. If authentication is on, these RPCs need the root role. */
import { readFileSync } from "node:fs";
import { create } from "@bufbuild/protobuf";
import { callMember } from "../client/grpc-call";
import type { ClientTls } from "../client/tls";
import { messageOf, refusals } from "../base/errors";
import { Auth, AuthenticateRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { readSavedText } from "../base/saved-text";
import type { JoinLogin } from "../config/server-options";
import type { JoinIo } from "./join";

/** Returns a function that logs in before every RPC, because a token could expire while the join is waiting. */
export function callsAs(login: JoinLogin | undefined, tls: ClientTls): JoinIo["call"] {
  let password: string | undefined;
  return async (url, method, request, timeoutMs) => {
    let token: string | undefined;
    if (login !== undefined) {
      // Read the password file here rather than at startup, so that a member that has already joined can start without
      // the file. Read it only once, because it may be a pipe.
      password ??= passwordOf(login);
      const credentials = create(AuthenticateRequestSchema, { name: login.user, password });
      try {
        ({ token } = await callMember(url, Auth.method.authenticate, credentials, timeoutMs, tls));
      } catch (error) {
        if (messageOf(error) !== refusals.authNotEnabled.text) throw error;
      }
    }
    return callMember(url, method, request, timeoutMs, tls, token);
  };
}

function passwordOf({ user, password, passwordFile }: JoinLogin): string {
  if (passwordFile === undefined) {
    if (password !== undefined) return password;
    throw new Error(
      `--join needs the password of ${user}: give --join-password-file, or set ETCDCTL_PASSWORD`,
    );
  }
  try {
    return readSavedText(readFileSync(passwordFile)).replace(/[\r\n]+$/, "");
  } catch (error) {
    throw new Error(`--join-password-file: ${passwordFile}: ${messageOf(error)}`, { cause: error });
  }
}
