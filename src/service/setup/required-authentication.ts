/** Enables authentication under `--secure`, and enables it again if a member without that flag disables it. */
import { create } from "@bufbuild/protobuf";
import { ownCall } from "../../api/plain-call";
import { emptyBytes } from "../../base/bytes";
import { messageOf, refuse } from "../../base/errors";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { RoleSchema } from "../../proto/gen/etcd/auth_pb";
import { asRoot, rootName } from "../../state/auth/auth-table";
import { lastMigrationKind } from "../../state/migration";
import { baselineKind } from "../../state/setup";
import type { Plan } from "./section";
import type { SetupService } from "./setup-service";
import { AgreedRecord } from "./startup/agreed";

type Host = MemberWith<"onAuthChange" | "state">;

const retryMs = 500;
const pollMs = 20;

export class RequiredAuthentication {
  #isEnabling = false;

  constructor(
    private readonly member: Host,
    private readonly setup: SetupService,
    private readonly log: Logger,
  ) {
    member.onAuthChange(() => void this.#enable(false));
    void this.#enable(true);
  }

  /** Resolves when authentication is enabled. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async enabled(waiting: () => void): Promise<void> {
    const { member } = this;
    while (!member.state.auth.enabled) {
      if (member.stopping) throw refuse("stopped");
      waiting();
      await member.pause(pollMs);
    }
  }

  async #enable(isStarting: boolean): Promise<void> {
    const { member, setup, log } = this;
    if (this.#isEnabling) return;
    this.#isEnabling = true;
    let problem: string | undefined;
    while (!member.stopping && !member.state.auth.enabled) {
      try {
        let dropsPassword = false;
        const { changes } = await setup.commit({ dryRun: false, prune: false }, ownCall, (plan) => {
          dropsPassword = isStarting && hasUncheckedRootPassword(member);
          return planEnabling(plan, dropsPassword);
        });
        if (dropsPassword)
          log.warn(
            "dropped root's imported password, because authentication was disabled; keelson credentials sets a new one",
          );
        if (changes.length > 0) log.info("enabled authentication, because --secure is set");
        const { auth } = member.state;
        const users = auth.userNames().filter((name) => auth.user(name)!.password.length > 0);
        if (changes.length > 0 && users.length > 0)
          log.warn("passwords from before authentication was enabled are now valid; review them", { users });
      } catch (error) {
        if (messageOf(error) !== problem && !member.stopping && !member.state.auth.enabled)
          log.warn("not serving clients until authentication is enabled", { reason: messageOf(error) });
        problem = messageOf(error);
        await member.pause(retryMs);
      }
    }
    this.#isEnabling = false;
  }
}

/** Anyone could have set a password in an etcd without authentication, so it must not become root's login. */
function hasUncheckedRootPassword({ state: { auth, namedRecords, standby } }: Host): boolean {
  const hash = Buffer.from(auth.user(rootName)?.password ?? []).toString();
  // A password from etcd's files has revision 0.
  const migration = namedRecords.list(lastMigrationKind)[0]?.value;
  const importedAt = migration?.hasSourceUsers === true ? migration.authRevision : 0;
  const isImported =
    standby.record?.access?.hasUsers === true || auth.passwordRevisionOf(rootName) <= importedAt;
  if (auth.enabled || hash === "" || !isImported) return false;
  // The setup file may list the same password, and would not set it again.
  const agreed = new AgreedRecord(namedRecords, "file").value;
  const listed = agreed?.lasting.users ?? namedRecords.list(baselineKind).flatMap(({ value }) => value);
  return !listed.some(({ password }) => password === hash);
}

async function planEnabling(plan: Plan, dropsPassword: boolean): Promise<void> {
  const { auth } = plan.member.state;
  if (auth.enabled) return;
  plan.put({ kind: "authentication" }, true, [{ field: "state", before: "disabled", after: "enabled" }]);
  plan.command.authEnabled = true;
  // This raises the auth revision, so the same plan of another member is refused, and cannot reset a new password.
  plan.command.users.push({ ...asRoot(auth.user(rootName)), ...(dropsPassword && { password: emptyBytes }) });
  if (auth.permissionsOf(rootName) === undefined)
    plan.command.roles.push(create(RoleSchema, { name: Buffer.from(rootName) }));
}
