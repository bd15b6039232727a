/** The Auth service: users, roles, permissions and logins (E17). */
import { create, type DescMessage } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import { refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import * as rpc from "../../proto/gen/etcd/rpc_pb";
import type { AuthChange } from "../../proto/gen/keelson/command_pb";
import type { Access } from "./access";
import { hashPassword } from "./passwords";
import { checkRoot } from "./permissions";

type Change = AuthChange["change"];

export class AuthService {
  constructor(
    private readonly member: MemberWith<"requests" | "state">,
    private readonly access: Access,
    private readonly bcryptCost: number,
  ) {}

  /** As in etcd 3.7, this needs no login, but an invalid token is refused. */
  async authStatus(_request: unknown, call: Call): Promise<rpc.AuthStatusResponse> {
    await waitIn("consensus", call, this.member.linearizable());
    const { enabled, revision } = this.member.state.auth;
    if (enabled && call.caller.hasBadToken === true) throw refuse("invalidAuthToken");
    return create(rpc.AuthStatusResponseSchema, { header: this.#header(), enabled, authRevision: revision });
  }

  async authenticate(request: rpc.AuthenticateRequest, call: Call): Promise<rpc.AuthenticateResponse> {
    const { token, revision } = await this.access.logIn(request.name, request.password, call);
    return create(rpc.AuthenticateResponseSchema, { header: this.#header(revision), token });
  }

  authEnable(value: rpc.AuthEnableRequest, call: Call): Promise<rpc.AuthEnableResponse> {
    return this.#change(rpc.AuthEnableResponseSchema, { case: "enable", value }, call);
  }

  /** True under `--secure`, where authentication cannot be disabled. */
  get isRequired(): boolean {
    return this.access.isRequired;
  }

  async authDisable(value: rpc.AuthDisableRequest, call: Call): Promise<rpc.AuthDisableResponse> {
    if (this.access.isRequired) {
      checkRoot(this.member, call);
      throw refuse("authRequired");
    }
    return this.#change(rpc.AuthDisableResponseSchema, { case: "disable", value }, call);
  }

  async userList(_request: unknown, call: Call): Promise<rpc.AuthUserListResponse> {
    const auth = await this.#newest(call);
    return create(rpc.AuthUserListResponseSchema, { header: this.#header(), users: auth.userNames() });
  }

  async roleList(_request: unknown, call: Call): Promise<rpc.AuthRoleListResponse> {
    const auth = await this.#newest(call);
    return create(rpc.AuthRoleListResponseSchema, { header: this.#header(), roles: auth.roleNames() });
  }

  async userAdd(request: rpc.AuthUserAddRequest, call: Call): Promise<rpc.AuthUserAddResponse> {
    const value = { ...request, password: "" };
    if (request.options?.noPassword !== true) value.hashedPassword = await this.#hash(request.password, call);
    return this.#change(rpc.AuthUserAddResponseSchema, { case: "userAdd", value }, call);
  }

  /** Users may look up themselves. Looking up another user requires the role root. */
  async userGet({ name }: rpc.AuthUserGetRequest, call: Call): Promise<rpc.AuthUserGetResponse> {
    const auth = await this.#newest(call, ({ user }) => user === name);
    const user = auth.user(name);
    if (user === undefined) throw refuse("userNotFound");
    return create(rpc.AuthUserGetResponseSchema, { header: this.#header(), roles: user.roles });
  }

  userDelete(value: rpc.AuthUserDeleteRequest, call: Call): Promise<rpc.AuthUserDeleteResponse> {
    return this.#change(rpc.AuthUserDeleteResponseSchema, { case: "userDelete", value }, call);
  }

  async userChangePassword(
    request: rpc.AuthUserChangePasswordRequest,
    call: Call,
  ): Promise<rpc.AuthUserChangePasswordResponse> {
    const value = { ...request, password: "" };
    if (request.password !== "") value.hashedPassword = await this.#hash(request.password, call);
    return this.#change(
      rpc.AuthUserChangePasswordResponseSchema,
      { case: "userChangePassword", value },
      call,
    );
  }

  userGrantRole(value: rpc.AuthUserGrantRoleRequest, call: Call): Promise<rpc.AuthUserGrantRoleResponse> {
    return this.#change(rpc.AuthUserGrantRoleResponseSchema, { case: "userGrantRole", value }, call);
  }

  userRevokeRole(value: rpc.AuthUserRevokeRoleRequest, call: Call): Promise<rpc.AuthUserRevokeRoleResponse> {
    return this.#change(rpc.AuthUserRevokeRoleResponseSchema, { case: "userRevokeRole", value }, call);
  }

  roleAdd(value: rpc.AuthRoleAddRequest, call: Call): Promise<rpc.AuthRoleAddResponse> {
    return this.#change(rpc.AuthRoleAddResponseSchema, { case: "roleAdd", value }, call);
  }

  /** Whoever has a role may read its permissions. */
  async roleGet({ role }: rpc.AuthRoleGetRequest, call: Call): Promise<rpc.AuthRoleGetResponse> {
    const { state } = this.member;
    const auth = await this.#newest(call, ({ user }) => state.auth.user(user)?.roles.includes(role) === true);
    const perm = auth.permissionsOf(role);
    if (perm === undefined) throw refuse("roleNotFound");
    return create(rpc.AuthRoleGetResponseSchema, { header: this.#header(), perm: [...perm] });
  }

  roleDelete(value: rpc.AuthRoleDeleteRequest, call: Call): Promise<rpc.AuthRoleDeleteResponse> {
    return this.#change(rpc.AuthRoleDeleteResponseSchema, { case: "roleDelete", value }, call);
  }

  roleGrantPermission(
    value: rpc.AuthRoleGrantPermissionRequest,
    call: Call,
  ): Promise<rpc.AuthRoleGrantPermissionResponse> {
    return this.#change(
      rpc.AuthRoleGrantPermissionResponseSchema,
      { case: "roleGrantPermission", value },
      call,
    );
  }

  roleRevokePermission(
    value: rpc.AuthRoleRevokePermissionRequest,
    call: Call,
  ): Promise<rpc.AuthRoleRevokePermissionResponse> {
    return this.#change(
      rpc.AuthRoleRevokePermissionResponseSchema,
      { case: "roleRevokePermission", value },
      call,
    );
  }

  #header(revision = this.member.state.revision) {
    return this.member.headers.message(revision);
  }

  /**
   * Returns the auth table after a linearizable read. Throws unless the caller is root or `isOwn` returns
   * true.
   */
  async #newest(call: Call, isOwn: (caller: Call["caller"]) => boolean = () => false) {
    await waitIn("consensus", call, this.member.linearizable());
    const { caller } = call;
    if (caller.hasBadToken === true || !isOwn(caller)) checkRoot(this.member, call);
    return this.member.state.auth;
  }

  /** Hashes a password. bcrypt is expensive, so the caller's permission is checked first. */
  async #hash(password: string, call: Call): Promise<string> {
    await this.#newest(call);
    return Buffer.from(await hashPassword(password, this.bcryptCost)).toString("base64");
  }

  async #change<Schema extends DescMessage>(response: Schema, change: Change, call: Call) {
    const value = { $typeName: "keelson.AuthChange" as const, change };
    const { revision } = await this.member.write({ case: "auth", value }, "auth", call);
    return Object.assign(create(response), { header: this.#header(revision) });
  }
}
