/** Grants a permission for the console and REST. */
import { create } from "@bufbuild/protobuf";
import { type Call, decodeAnswer } from "../api/call";
import { StoreError } from "../base/errors";
import type { Permission_Type } from "../proto/gen/etcd/auth_pb";
import {
  AuthRoleGrantPermissionRequestSchema,
  RangeRequestSchema,
  RangeResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import type { KvService } from "./kv/kv";
import type { AuthService } from "./auth/auth";
import { type Keys, warningOfGrant } from "./auth/permission-scope";

/** Returns a warning if the keys are probably mistyped. The permission is granted either way. */
export async function grantPermission(
  { auth, kv }: { readonly auth: AuthService; readonly kv: KvService },
  name: string,
  perm: Keys & { readonly permType: Permission_Type },
  call: Call,
): Promise<string | undefined> {
  await auth.roleGrantPermission(create(AuthRoleGrantPermissionRequestSchema, { name, perm }), call);
  const { key, rangeEnd } = perm;
  return warningOfGrant(perm, async () => {
    try {
      const request = create(RangeRequestSchema, { key, rangeEnd, countOnly: true, serializable: true });
      return decodeAnswer(RangeResponseSchema, await kv.range(request, call)).count;
    } catch (error) {
      // The grant has succeeded, so it must not be reported as failed.
      if (error instanceof StoreError) return undefined;
      throw error;
    }
  });
}
