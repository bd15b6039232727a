/** Accepts the tokens of the cluster's identity providers, and remembers those that it has verified. */
import { tokenCharactersMax } from "../../../base/limits";
import { type Condition, notChecked, verified, warning } from "../../../base/domain/condition";
import { refuse } from "../../../base/errors";
import type { Logger } from "../../../base/log";
import { systemClock } from "../../../base/system";
import type { MemberWith } from "../../../member/member";
import type { Issuer } from "../../../proto/gen/keelson/command_pb";
import { groupsAbove, type Identity, identityOf, type Presented, ruleFor, subjectOf } from "./identity";
import { Mismatch } from "./mismatch";
import { Provider } from "./provider";
import { type Grant, LoginEnds, ProviderLogin } from "./provider-login";
import { issuerNames, partOf, Rejection } from "./token-text";

/** The limit for the cache of verified tokens: about 8,000 service account tokens. */
const cachedCharactersMax = 8 * 1024 ** 2;
const evictionStepsMax = 100;
/** Above the number of requests that can wait for one provider, so that one that hangs does not block the others. */
const verifyingMax = 4_000;
const catchUpMs = 500;
/** Each reason is logged once in this interval for each issuer. */
const logIntervalMs = 10_000;
const loggedCharactersMax = 1_000;

/** The settings that decide how a provider is contacted. */
const settingsOf = (issuer: Issuer): string => JSON.stringify({ ...issuer, rules: [] });
/** The settings that decide whether a token is valid and what its claims mean. */
const meaningOf = ({ url, audience, clientId, groupsClaim }: Issuer, isSession: boolean): string =>
  JSON.stringify([url, isSession ? clientId : audience, groupsClaim]);

export class Issuers {
  readonly #context;
  #known: readonly Issuer[] = [];
  #providers = new Map<string, Provider>();
  /** By token, the oldest first. */
  readonly #logins = new Map<string, ProviderLogin>();
  #cachedCharacters = 0;
  readonly #verifying = new Map<string, Promise<void>>();
  readonly #logged = new Map<string, { atMs: number; suppressed: number }>();

  constructor(
    private readonly member: MemberWith<"health" | "onAuthChange" | "requests" | "state">,
    private readonly log: Logger,
    private readonly ownSecretFiles: readonly string[],
  ) {
    this.#context = { state: member.state, ends: new LoginEnds(systemClock), epoch: 0 };
    this.#follow();
    member.onAuthChange((result) => {
      if (result?.kind !== "login") this.#changed();
    });
    member.onStop(() => this.#providers.forEach((provider) => provider.close()));
  }

  /** The replicated settings. The caller must check permissions. */
  get list(): readonly Issuer[] {
    return this.member.state.auth.issuers;
  }

  /** The login of a token that {@link verify} has accepted. It may have ended since. */
  holderOf(token: string): ProviderLogin | undefined {
    return this.#logins.size === 0 ? undefined : this.#logins.get(token);
  }

  /** Resolves also if the token is rejected. Rejects if this member cannot tell. */
  verify(token: string): Promise<void> {
    const running = this.#verifying.get(token);
    if (running !== undefined) return running;
    if (this.#verifying.size >= verifyingMax) return Promise.reject(refuse("overloaded"));
    const verifying = this.#verify(token).finally(() => this.#verifying.delete(token));
    this.#verifying.set(token, verifying);
    return verifying;
  }

  async #verify(token: string): Promise<void> {
    let issuer: Issuer | undefined;
    try {
      if (token.length > tokenCharactersMax) return this.reportOversized();
      const found = (issuer = await this.#current(() => this.#issuerOf(token)));
      const { verifyToken } = await import("./verify");
      const provider = this.providerOf(found.name);
      if (provider === undefined) throw new Rejection("the issuer is unknown", { iss: found.url });
      const { claims, key, untilMs } = await verifyToken(token, provider, found.audience);
      const grant = { identity: identityOf(found, claims), untilMs };
      const user = await this.userFor({ identity: grant.identity, claims });
      this.#remember(token, this.#login(user, grant, found, key));
    } catch (error) {
      if (!(error instanceof Rejection)) throw error;
      this.report("rejected a token", issuer?.name, error);
    }
  }

  /** The claims only select the settings. They are checked again with the signature. */
  #issuerOf(token: string): Issuer {
    const { iss, aud } = partOf(token, 1) ?? {};
    const candidates = this.list.filter(({ url }) => issuerNames(url).includes(iss as string));
    if (candidates.length === 0) throw new Rejection("the issuer is unknown", { iss });
    const issuer = candidates.find(({ audience }) => [aud].flat().includes(audience));
    if (issuer === undefined) throw new Rejection("the audience is wrong", { iss, aud });
    return issuer;
  }

  /** The user that the rules give to an identity. Rejects with a {@link Rejection}. */
  userFor(presented: Presented): Promise<string> {
    const { identity } = presented;
    return this.#current(() => {
      const issuer = this.named(identity.issuer);
      if (issuer === undefined) throw new Rejection("the issuer is unknown");
      const user = ruleFor(issuer, identity)?.user;
      const details = { subject: subjectOf(identity), groups: identity.groups };
      if (user === undefined) throw new Mismatch(issuer, presented);
      if (this.member.state.auth.user(user) === undefined)
        throw new Rejection("the user of the rule does not exist", { ...details, user });
      return user;
    });
  }

  /** If `decide` throws, asks it again on current state: the setup may just have been applied through another member. */
  async #current<Result>(decide: () => Result): Promise<Result> {
    try {
      return decide();
    } catch {
      const member = this.member;
      if (member.keepsUp)
        await Promise.race([member.linearizable().catch(() => {}), member.pause(catchUpMs)]);
      return decide();
    }
  }

  named(name: string): Issuer | undefined {
    return this.list.find((issuer) => issuer.name === name);
  }

  #mapped(identity: Identity): string | undefined {
    const issuer = this.named(identity.issuer);
    return issuer && ruleFor(issuer, identity)?.user;
  }

  /**
   * A fingerprint of the settings and the rule with which a console session began, so that adding a removed rule again
   * does not revive its sessions. Undefined if the identity is not this user now.
   */
  stampOf(user: string, identity: Identity): string | undefined {
    const issuer = this.named(identity.issuer);
    const rule = issuer && ruleFor(issuer, identity);
    return rule?.user === user ? `${rule.addedAfter} ${meaningOf(issuer!, true)}` : undefined;
  }

  /** The identity without the groups that do not decide its user. */
  reduced(identity: Identity): Identity {
    const issuer = this.named(identity.issuer);
    const rule = issuer && ruleFor(issuer, identity);
    const groups = rule?.claim === "group" ? [rule.value] : [];
    return { ...identity, groups, ...(rule && { groupsAbove: groupsAbove(issuer, rule) }) };
  }

  /** The caller for a console session, or for a request that another member has authenticated. */
  loginOf(user: string, grant: Grant): ProviderLogin | undefined {
    const issuer = this.named(grant.identity.issuer);
    const login = issuer && this.#login(user, grant, issuer, undefined);
    return login?.hasBadToken === false ? login : undefined;
  }

  /** `key` has signed the token. A session has none. */
  #login(user: string, grant: Grant, issuer: Issuer, key: string | undefined): ProviderLogin {
    const { name } = issuer;
    const meaning = meaningOf(issuer, key === undefined);
    const generation = this.member.state.auth.generationOf(user);
    return new ProviderLogin(
      user,
      grant,
      this.#context,
      () =>
        this.#mapped(grant.identity) === user &&
        this.member.state.auth.user(user) !== undefined &&
        this.member.state.auth.generationOf(user) === generation &&
        meaningOf(this.named(name)!, key === undefined) === meaning &&
        (key === undefined || this.providerOf(name)?.hasKey(key) === true),
    );
  }

  #remember(token: string, login: ProviderLogin): void {
    if (!this.#logins.delete(token)) this.#cachedCharacters += token.length;
    let left = Math.min(this.#logins.size, evictionStepsMax);
    for (const [oldest, other] of this.#logins) {
      if (left-- === 0 || (this.#cachedCharacters <= cachedCharactersMax && !other.hasBadToken)) break;
      this.#logins.delete(oldest);
      // An open stream presents its token again with each request, but cannot wait for a verification.
      if (this.#context.ends.has(other)) this.#logins.set(oldest, other);
      else this.#cachedCharacters -= oldest.length;
    }
    this.#logins.set(token, login);
  }

  providerOf(name: string): Provider | undefined {
    this.#follow();
    return this.#providers.get(name);
  }

  #changed(): void {
    this.#follow();
    this.#context.epoch++;
    this.#context.ends.check();
  }

  /** Creates and closes providers as the replicated settings change. */
  #follow(): void {
    if (this.#known === this.list || this.member.stopping) return;
    const before = this.#providers;
    const keysChanged = (): void => this.#changed();
    const parts = { clock: systemClock, log: this.log, ownSecretFiles: this.ownSecretFiles, keysChanged };
    this.#known = this.list;
    this.#providers = new Map(
      this.list.map((issuer) => {
        const known = before.get(issuer.name);
        const isSame = known !== undefined && settingsOf(known.issuer) === settingsOf(issuer);
        return [issuer.name, isSame ? known : new Provider(issuer, parts, known)];
      }),
    );
    for (const [name, provider] of before) if (this.#providers.get(name) !== provider) provider.close();
  }

  /** The result of the periodic fetches. Undefined without issuers. */
  condition(): Condition | undefined {
    const name = "issuer-keys";
    const providers = [...this.#providers.values()];
    if (providers.length === 0) return undefined;
    const problems = providers.flatMap(({ issuer, problem }) =>
      problem ? `${issuer.name}: ${problem}` : [],
    );
    if (problems.length > 0) {
      const text = "The signing keys of an issuer cannot be fetched";
      return { ...warning(name, `${text}.`), forRoot: { text: `${text}: ${problems.join("; ")}.` } };
    }
    const ageMs = Math.max(...providers.map((provider) => provider.ageMs));
    return ageMs === Infinity
      ? notChecked(name, "The signing keys of an issuer are being fetched.")
      : verified(name, "The signing keys of all issuers are available.", ageMs);
  }

  /** Contacts all providers, for `keelson doctor`. */
  check(): Promise<{ name: string; problem?: string }[]> {
    const { auth } = this.member.state;
    return Promise.all(
      this.list.map(async ({ name, rules }) => {
        const missing = rules.find(({ user }) => auth.user(user) === undefined)?.user;
        const problem =
          (await this.providerOf(name)?.check()) ??
          (missing && `a rule names the user ${JSON.stringify(missing)}, which does not exist`);
        return { name, ...(problem && { problem }) };
      }),
    );
  }

  reportOversized(): void {
    this.report(
      "rejected a token",
      undefined,
      new Rejection("the token is too large", { limit: tokenCharactersMax }),
    );
  }

  /** Logs a rejection, unless its reason was logged a moment ago: anyone can cause one. */
  report(message: string, issuer: string | undefined, { message: reason, details }: Rejection): void {
    const nowMs = this.member.monotonicMs();
    const last = this.#logged.getOrInsert(`${message} ${issuer} ${reason}`, {
      atMs: -Infinity,
      suppressed: 0,
    });
    if (nowMs - last.atMs < logIntervalMs) return void last.suppressed++;
    const fields = Object.entries({ issuer, ...details }).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, textOf(value).slice(0, loggedCharactersMax)]],
    );
    const { suppressed } = last;
    this.log.warn(message, { reason, ...Object.fromEntries(fields), ...(suppressed > 0 && { suppressed }) });
    Object.assign(last, { atMs: nowMs, suppressed: 0 });
  }
}

const textOf = (value: unknown): string => (typeof value === "string" ? value : JSON.stringify(value));
