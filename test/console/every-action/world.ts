/** A cluster with authentication, and a browser that is signed in to its first member. */
import { afterAll, beforeAll } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import type { AuditEntry } from "../../../src/service/audit/entry";
import { type Cluster, type ClusterMember, startCluster } from "../../tools/cluster";
import { ManagedCluster, newManagedCluster } from "../../tools/managed-cluster";
import { RestoreClient } from "../../tools/restores";
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { passwordOf } from "../../tools/users";
import { TestBrowser } from "../browser";
import { clickThrough, visit } from "../navigation";
import { steadyLeaderFlag } from "../steady-cluster";
import { registerSubmitButtons, submitButtons } from "./forms";
import { SilentS3 } from "./silent-s3";

export type WorldKind = "single" | "three" | "managed";

export const operator = { user: "operator", token: passwordOf("operator") };
const adminToken = "the-admin-token-of-the-tests";

/** The fields of listed items that the tests read. */
type Item = Readonly<Record<"id" | "name" | "kind" | "state" | "prefix" | "revision", string>> &
  Readonly<Record<"learner" | "leader" | "confirmed", boolean>>;

export class World {
  cluster!: Cluster;
  api!: RestoreClient;
  #browser!: TestBrowser;
  #cases = 0;
  readonly #tabs = new Map<boolean, Page>();
  #s3!: SilentS3;

  /** Registers hooks that start the cluster and the browser before the file's tests, and stop them afterwards. */
  constructor(kind: WorldKind) {
    beforeAll(() => this.#start(kind));
    afterAll(() => Promise.all([this.#browser.close(), this.cluster.kill(), this.#s3.stop()]));
  }

  get member(): ClusterMember {
    return this.cluster.members[0]!;
  }

  async #start(kind: WorldKind): Promise<void> {
    this.#s3 = new SilentS3();
    const secretFile = (text: string): string => {
      const path = join(scratchDir("secret"), "secret");
      writeFileSync(path, text, { mode: 0o600 });
      return path;
    };
    const flags = [
      `--admin-token-file=${secretFile(adminToken)}`,
      `--s3-credentials-file=${secretFile("aws_access_key_id = id\naws_secret_access_key = secret\n")}`,
      `--s3-endpoint=${this.#s3.endpoint}`,
      "--s3-region=us-east-1",
      "--bcrypt-cost=4",
      // Without this flag, each membership change would have to wait five seconds after a restart.
      ...(kind === "three" ? ["--strict-reconfig-check=false"] : []),
      ...(kind === "single" ? [] : [steadyLeaderFlag]),
    ];
    await registerSubmitButtons();
    this.#browser = await TestBrowser.launch();
    this.cluster = await (kind === "managed"
      ? newManagedCluster({ size: 3, flags })
      : startCluster({ size: kind === "single" ? 1 : 3, kind: "keelson", flags }));
    this.api = new RestoreClient(this.member.clientUrl, { authorization: `Bearer ${adminToken}` });
    await this.startMembers();
    for (const name of ["root", operator.user])
      await this.api.ok("POST", "/users", { name, password: passwordOf(name), roles: ["root"] });
    await this.do("POST", "/auth/enable");
  }

  /** Starts any initial members that are stopped, and waits until the cluster is ready for requests. */
  async startMembers(): Promise<void> {
    const { cluster } = this;
    for (const member of cluster.founders.filter(({ running }) => !running))
      await (cluster instanceof ManagedCluster ? cluster.launch(member) : member.launch());
    await cluster.ready(90_000);
    await untilAnswered("the member serves", async () => (await this.api.send("GET", "/users")).ok);
  }

  /** Unblocks the jobs that are waiting for S3, and waits until all jobs have finished. */
  endJobs(): Promise<void> {
    return until("all jobs end", async () => {
      this.#s3.release();
      return !(await this.has("/jobs", '"state":"running"'));
    });
  }

  /** Returns a name that no other test uses. */
  newName(): string {
    return `case${++this.#cases}x`;
  }

  /** Sends a REST request and throws if it fails. The response body may be empty. */
  async do(method: string, path: string, body?: object | string): Promise<void> {
    const answer = await this.api.send(method, path, body);
    if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`);
  }

  /** Whether the resource exists, and its JSON contains the text. */
  async has(path: string, text = ""): Promise<boolean> {
    const answer = await this.api.send("GET", path);
    if (!answer.ok && answer.status !== 404) throw new Error(`GET ${path}: ${await answer.text()}`);
    return answer.ok && (await answer.text()).includes(text);
  }

  async list(path: string, field = path.slice(1)): Promise<readonly Item[]> {
    return (await this.api.ok<Record<string, Item[]>>("GET", path))[field] ?? [];
  }

  async revision(): Promise<number> {
    return Number((await this.api.ok("GET", "/status"))["revision"]);
  }

  async audit(query: string): Promise<readonly AuditEntry[]> {
    return (await this.api.ok<{ entries: AuditEntry[] }>("GET", `/audit?limit=100&${query}`)).entries;
  }

  /** The tests share a tab, because opening a new one takes longer than most tests. */
  async tab(scripts: boolean): Promise<Page> {
    if (!this.#tabs.has(scripts))
      this.#tabs.set(scripts, await (await this.#browser.context({ scripts })).newPage());
    const page = this.#tabs.get(scripts)!;
    page.setDefaultTimeout(15_000);
    return page;
  }

  /** Navigates the tab to a page that sends no requests. */
  async park(page: Page): Promise<void> {
    page.removeAllListeners("request").removeAllListeners("requestfinished");
    await page.unrouteAll();
    await untilAnswered("the tab is parked", async () => (await page.goto(`${this.api.url}/livez`)) !== null);
  }

  /** Opens a path below /ui, and signs in if the console asks for it. */
  async open(page: Page, path: string): Promise<void> {
    await visit(page, `${this.member.clientUrl}/ui${path}`);
    if (asksToSignIn(page) && !path.startsWith("/login")) await this.signIn(page);
  }

  /** Submits the sign-in form that the page shows. */
  async signIn(page: Page): Promise<void> {
    const hasUsers = await page.locator("[name=user]").isVisible();
    if (hasUsers) await page.fill("[name=user]", operator.user);
    await page.fill("[name=token]", hasUsers ? operator.token : adminToken);
    await clickThrough(submitButtons(page, "/login"));
  }

  /**
   * Ends the session by setting the user's password, which works even if the password is unchanged. If authentication
   * is disabled, clears the cookies instead.
   */
  async endSession(page: Page): Promise<void> {
    if (!(await this.has("/auth", '"enabled":true'))) return page.context().clearCookies();
    await this.do("PUT", `/users/${operator.user}/password`, { password: operator.token });
  }
}

export function basicAuth(user: string, password: string): Record<string, string> {
  return { authorization: `Basic ${btoa(`${user}:${password}`)}` };
}

export function asksToSignIn(page: Page): boolean {
  return new URL(page.url()).pathname === "/ui/login";
}
