/** Revokes all credentials of a user, and reports what that does not cover. */
import { create } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import type { ServerOptions } from "../../config/server-options";
import type { MemberWith } from "../../member/member";
import { AuthChangeSchema } from "../../proto/gen/keelson/command_pb";
import { rootName } from "../../state/auth/auth-table";
import { checkRoot } from "./permissions";
import { rulesNaming } from "./reused-names";

export const remainingAccessKinds = [
  "authentication-disabled",
  "password",
  "rule",
  "other-ca",
  "admin-token",
  "signing-key",
  "cluster-secret",
] as const;

/** A way to authenticate as the user that remains valid after a revocation. */
export interface RemainingAccess {
  readonly kind: (typeof remainingAccessKinds)[number];
  readonly text: string;
}

export interface Revocation {
  readonly user: string;
  readonly remainingAccess: readonly RemainingAccess[];
  /** True if every backup destination has the revocation. */
  readonly backedUp: boolean;
  readonly backupText: string;
}

interface LogArchive {
  /** Resolves with the reason why the latest writes are not backed up, or with undefined if they are. */
  archiveNow(): Promise<string | undefined>;
}

export class RevocationService {
  constructor(
    private readonly member: MemberWith<"requests" | "state">,
    private readonly backups: LogArchive,
    private readonly options: Pick<
      ServerOptions,
      "adminTokenFile" | "clientTls" | "jwt" | "managed" | "namesUsers"
    >,
  ) {}

  async revoke(user: string, call: Call): Promise<Revocation> {
    const { member } = this;
    checkRoot(member, call);
    const value = create(AuthChangeSchema, { change: { case: "userRevoke", value: { name: user } } });
    await member.write({ case: "auth", value }, "auth", call);
    const problem = await this.backups.archiveNow();
    return {
      user,
      remainingAccess: this.remainingAccess(user),
      backedUp: problem === undefined,
      backupText:
        problem === undefined
          ? "The revocation is backed up."
          : `The revocation is not yet confirmed to be backed up: ${problem}. A recovery from an earlier backup or snapshot would undo it.`,
    };
  }

  /** The current generations, for issuing certificates. Reads the local state. */
  generations(call: Call): { user: string; generation: number }[] {
    checkRoot(this.member, call);
    return Array.from(this.member.state.auth.generations.forIssuing(), ([user, generation]) => ({
      user,
      generation,
    }));
  }

  /** Show them only to root. */
  issuerRules(name: string): string[] {
    return rulesNaming(name, this.member.state.auth.issuers);
  }

  /** Lists what can still authenticate as the user, according to this member's flags. Show it only to root. */
  remainingAccess(name: string): RemainingAccess[] {
    const { auth } = this.member.state;
    const { adminTokenFile, clientTls, jwt, managed, namesUsers } = this.options;
    const found: RemainingAccess[] = [];
    const add = (kind: RemainingAccess["kind"], text: string): void => void found.push({ kind, text });
    if (!auth.enabled) add("authentication-disabled", "Any client, because authentication is disabled.");
    if ((auth.user(name)?.password.length ?? 0) > 0)
      add("password", "The password. Change it if it has leaked.");
    for (const rule of this.issuerRules(name))
      add("rule", `Tokens of ${rule}, including existing ones. Remove the rule to reject them.`);
    if (namesUsers && clientTls?.trustedCaFile !== undefined)
      add(
        "other-ca",
        `Certificates from the CAs in ${clientTls.trustedCaFile}. Revoke them with --client-crl-file.`,
      );
    if (name === rootName && adminTokenFile !== undefined)
      add("admin-token", "The admin token and its sessions. Replace it on all members if it has leaked.");
    if (jwt !== undefined)
      add(
        "signing-key",
        "New tokens created with the --auth-token signing key. Replace the key on all members if it has leaked.",
      );
    if (managed?.isSecure === true)
      add(
        "cluster-secret",
        "The cluster secret, which can issue new certificates. Rotate it if it has leaked.",
      );
    return found;
  }
}
