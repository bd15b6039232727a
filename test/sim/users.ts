/**
 * Turns authentication on and off, and gives a user a role and takes it away, while this user writes and watches. The model
 * (`../model/users-model.ts`) knows which writes have to be refused.
 */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Caller } from "../../src/api/caller";
import { PlainCall } from "../../src/api/plain-call";
import { isRefusal, StoreError } from "../../src/base/errors";
import {
  revocationLevel,
  strictAuthLevel,
  singleSignOnLevel,
  usersLevel,
} from "../../src/base/feature-level";
import type { Member } from "../../src/member/member";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { PutRequestSchema, WatchRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import {
  AuthChangeSchema,
  type SetupChange,
  SetupChangeSchema,
} from "../../src/proto/gen/keelson/command_pb";
import type { Rng } from "../../src/base/rng";
import type { VirtualClock } from "./clock";
import type { SimulatedHost } from "./host";
import type { Noted, Recorder } from "./recorder";
import type { Truth } from "./truth";
import { claim } from "./violation";
import { WatchClient } from "./client-streams";
import { read } from "./watchers";
import { Fields } from "./replies";

type Change = NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>;

const key = Buffer.from("guest");
const noPassword = { noPassword: true };
const guestRole = { user: "guest", name: "guest", role: "guest" };
/** Once each of them was made, authentication can be turned on. */
const preparations: readonly Change[] = [
  { case: "userAdd", value: { name: "root", options: noPassword } },
  { case: "userGrantRole", value: { user: "root", role: "root" } },
  { case: "userAdd", value: { name: "guest", options: noPassword } },
  { case: "roleAdd", value: { name: "guest" } },
  {
    case: "roleGrantPermission",
    value: {
      name: "guest",
      perm: { permType: Type.READWRITE, key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) },
    },
  },
];
const changes: readonly Change[] = [
  { case: "enable", value: {} },
  { case: "enable", value: {} },
  { case: "disable", value: {} },
  { case: "userGrantRole", value: guestRole },
  { case: "userGrantRole", value: guestRole },
  { case: "userRevokeRole", value: guestRole },
  { case: "userDelete", value: { name: "guest" } },
  { case: "userChangePassword", value: { name: "guest" } },
  ...preparations,
];
const modRevisionField = 3;
const meanPauseMs = 200;

interface UsersContext {
  readonly truth: Truth;
  readonly clock: VirtualClock;
  readonly rng: Rng;
  readonly setups: boolean;
  readonly recorder: Recorder | undefined;
  readonly serving: () => readonly SimulatedHost[];
  readonly fail: (error: unknown) => void;
}

/** A user who has just logged in at this member. */
export function loggedIn({ state }: Member, user: string): Caller {
  return { kind: "user", user, authRevision: state.auth.revision };
}

/** A whole setup, computed from a member's auth revision. On a member that lags, that is outdated. */
function drawSetup(rng: Rng, { state }: Member): SetupChange {
  const ifAuthRevision = state.auth.revision;
  const rules = [{ claim: "group", value: "guests", user: "guest" }];
  const list = ifAuthRevision % 3n === 0n ? [] : [{ name: `issuer-${ifAuthRevision}`, rules }];
  const user = (name: string, roles: string[]) => ({ name: Buffer.from(name), roles, options: noPassword });
  const guest = [[], [user("guest", [])], [user("guest", ["guest"])]][rng.below(3)]!;
  const everything = { permType: Type.READWRITE, key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  return create(SetupChangeSchema, {
    ifAuthRevision,
    users: [user("root", ["root"]), ...guest],
    roles: [{ name: Buffer.from("guest"), keyPermission: rng.below(4) === 0 ? [] : [everything] }],
    deletedUsers: guest.length === 0 ? ["guest"] : [],
    ...(rng.below(2) === 0 && { authEnabled: rng.below(3) > 0 }),
    ...(state.featureLevel >= singleSignOnLevel && ifAuthRevision % 2n === 0n && { issuers: { list } }),
  });
}

export class Users {
  readonly #context: UsersContext;
  readonly #watched = new WeakSet<Member>();
  readonly #tokens: bigint[] = [];
  #prepared = 0;
  #written = 0;
  #stopped = false;
  readonly counts = {
    changes: 0,
    setups: 0,
    "changes of tokens": 0,
    "writes of guest": 0,
    "writes through an issuer": 0,
    "refused writes of guest": 0,
    "ended watches of guest": 0,
  };

  constructor(context: UsersContext) {
    this.#context = context;
  }

  start(): void {
    const { clock, rng, serving, fail } = this.#context;
    clock.after(rng.below(2 * meanPauseMs), () => {
      if (this.#stopped) return;
      const hosts = serving();
      const host = hosts[rng.below(Math.max(1, hosts.length))];
      host?.enter(host.life, () => {
        const { member } = host;
        if (member === undefined || member.state.featureLevel < usersLevel) return;
        this.#watch(host, member);
        const done = rng.below(3) === 0 ? this.#change(member) : this.#write(host, member);
        done.catch(fail);
      });
      this.start();
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Lets guest watch all keys at this member, unless it does already. */
  #watch({ services, name }: SimulatedHost, member: Member): void {
    if (services === undefined || this.#watched.has(member)) return;
    this.#watched.add(member);
    const client: WatchClient = new WatchClient(services.watch, {
      caller: loggedIn(member, "guest"),
      capacity: Infinity,
      full() {},
      ended() {},
      received: (message) => {
        const { created, canceled, events } = read(message);
        const { users, hiddenFromGuest } = this.#context.truth;
        // A watch that loses its permission still gets what was written before.
        const isHidden = events.some(({ kv }) =>
          hiddenFromGuest.has(new Fields(kv as Uint8Array).number(modRevisionField)),
        );
        const mayRead = !isHidden || users.guestMayRead(member.state.auth);
        claim(mayRead, () => `${name} sent events to guest, who may not read them`);
        if (!canceled) return;
        if (!created) this.counts["ended watches of guest"]++;
        this.#watched.delete(member);
        client.close();
      },
    });
    const value = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
    client.ask(create(WatchRequestSchema, { requestUnion: { case: "createRequest", value } }));
  }

  async #change(member: Member): Promise<void> {
    const { rng, setups } = this.#context;
    const caller = loggedIn(member, "root");
    if (member.state.featureLevel >= revocationLevel) this.#changeTokens(member).catch(this.#context.fail);
    if (setups && member.state.featureLevel >= strictAuthLevel && rng.below(3) === 0) {
      try {
        await member.write({ case: "setup", value: drawSetup(rng, member) }, "auth", {
          caller,
        });
        this.counts.setups++;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
      }
      return;
    }
    const drawn = preparations[this.#prepared++] ?? changes[rng.below(changes.length)]!;
    const { featureLevel, auth } = member.state;
    const revokes =
      drawn.case === "userChangePassword" && featureLevel >= revocationLevel && auth.revision % 2n === 0n;
    const change: Change = revokes ? { case: "userRevoke", value: { name: "guest" } } : drawn;
    const value = create(AuthChangeSchema, { change });
    try {
      await member.write({ case: "auth", value }, "auth", { caller });
      this.counts.changes++;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }

  /** Adds, renews and expires stored tokens. The final checks compare them between the members. */
  async #changeTokens(member: Member): Promise<void> {
    const digest = member.state.appliedIndex % 3 === 0 ? "" : "digest";
    const stored = { digest, renewed: this.#tokens.slice(-2), lifeMs: 10n, elapsedMs: digest === "" ? 3 : 0 };
    const value = create(AuthChangeSchema, { change: { case: "login", value: { name: "root", stored } } });
    try {
      this.#tokens.push(BigInt((await member.write({ case: "auth", value }, "login")).index));
      this.counts["changes of tokens"]++;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }

  async #write({ name, services }: SimulatedHost, member: Member): Promise<void> {
    const { clock, recorder, truth } = this.#context;
    const { users } = truth;
    const { revision, enabled, guestMayWrite } = users;
    const { auth } = member.state;
    const names = auth.issuers.map((issuer) => issuer.name);
    if (auth.revision === revision)
      claim(
        Bun.deepEquals([names, auth.issuersRevision], [users.issuers, users.issuersRevision]),
        () => `${name} has the issuers [${names.join()}] instead of [${users.issuers.join()}]`,
      );
    const call = new PlainCall({
      ...loggedIn(member, "guest"),
      ...(names.length > 0 && { subject: `${names[0]}:guest` }),
    });
    if (services === undefined) return;
    // Each value is new, so that the check of the history can tell the writes apart.
    const request = create(PutRequestSchema, { key, value: Buffer.from(`guest ${++this.#written}`) });
    const noted = recorder?.note("put", request, name, clock.monotonicMs());
    const ended = (outcome: Noted["outcome"]): void => {
      if (noted !== undefined) Object.assign(noted, { outcome, returnAt: clock.monotonicMs() });
    };
    try {
      ended({ answer: await services.kv.put(request, call) });
      this.counts["writes of guest"]++;
      if (names.length > 0) this.counts["writes through an issuer"]++;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      ended({ error });
      if (!isRefusal(error, "permissionDenied")) return;
      this.counts["refused writes of guest"]++;
      const isSame = users.revision === revision && users.enabled === enabled;
      claim(!isSame || !guestMayWrite, () => "guest was refused a write that it may make");
    }
  }
}
