/** A standby of the seed's cluster. It runs until the seed ends, and is checked after each action. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { versionOf } from "../../../check/kv-state";
import { differenceAt } from "../checks/states";
import type { Epoch } from "../epoch";
import type { Action, Standby, World } from "../world";
import { StandbyCluster } from "./cluster";
import { expectKept, expectOutcome, type Observed, type Outcome } from "./expectations";
import { Observer } from "./observer";

/** Only the first gap is waited for, because later snapshots are minutes apart. */
const delayMaxMs = 15_000;

/** A forced recovery continues from an earlier state. A standby that has none of the lost writes may keep following. */
function branchesFrom(previous: Epoch, { start }: Epoch): boolean {
  return differenceAt(previous.timeline(), start.revision, start.kvs.map(versionOf)) === undefined;
}

export class StandbyOfCluster implements Standby {
  #observed!: Observed;
  /** The index of the first epoch that the standby follows. */
  #firstEpoch = 0;
  #checkedEpochs = 0;
  revision = 0;

  constructor(private readonly world: World) {}

  async start(): Promise<void> {
    const { journal, members, secrets, resources, epochs, directory } = this.world;
    this.revision = this.world.epoch.recorder.revision;
    const standby = await StandbyCluster.create(journal, mkdtempSync(join(directory, "standby-")), 1, [
      `--standby-of=${members.forwardedUrls.join()}`,
      `--standby-cacert=${join(secrets.directory, "client-ca.crt")}`,
      `--standby-cert=${join(secrets.directory, "root.pem")}`,
      `--standby-key=${join(secrets.directory, "root.pem")}`,
    ]);
    await resources.use(standby).launch();
    const observer = resources.adopt(new Observer(journal, standby), (one) => one.stop());
    this.#observed = { journal, standby, observer };
    this.#firstEpoch = epochs.length - 1;
    this.#checkedEpochs = epochs.length;
    await expectOutcome(this.#observed, ["follows"]);
  }

  async whileStopped(work: () => Promise<void>): Promise<void> {
    await this.#observed.standby.stop();
    await work();
    await this.#observed.standby.launch();
  }

  /** A standby that no longer follows is replaced, so that the next action has one. */
  async checkAfter(action: Action): Promise<void> {
    const { world } = this;
    const { observer, standby } = this.#observed;
    const { revision } = world.epoch.recorder;
    const epochs = world.epochs.slice(this.#firstEpoch);
    const replacement = world.epochs
      .slice(this.#checkedEpochs)
      .find(({ replacedAt }) => replacedAt !== undefined);
    this.#checkedEpochs = world.epochs.length;
    const followed = replacement ? epochs.slice(0, epochs.indexOf(replacement)) : epochs;
    const allowed: Outcome[] = [];
    if (replacement === undefined || branchesFrom(followed.at(-1)!, replacement)) allowed.push("follows");
    // A mistake that splits the cluster puts a second history behind one of the endpoints.
    if (replacement !== undefined || action.mayFail?.includes("peers")) allowed.push("refuses");
    const wait = { delayMaxMs, mayBeReplaced: replacement !== undefined };
    const outcome = await expectOutcome(this.#observed, [...allowed, "delayed"], wait);
    if (outcome === "follows") {
      this.revision = revision;
      await observer.compare(epochs);
      return this.#expectSameAccess();
    }
    if (replacement !== undefined) await expectKept(this.#observed, this.revision, replacement.replacedAt!);
    else if (outcome === "delayed") await this.#expectSameAccess();
    await observer.compare(followed, replacement !== undefined);
    await observer.stop();
    await standby.stop();
    await world.weather.calm();
    await this.start();
  }

  async #expectSameAccess(): Promise<void> {
    const { journal, standby } = this.#observed;
    const namesIn = ({ users }: Users) =>
      users.map(({ name, roles }) => `${name}: ${roles.join()}`).join("; ");
    await journal.until("the standby has the source's users", async () => {
      const wanted = namesIn(await this.world.operator.call("GET", "/users"));
      const found = namesIn(await standby.call(standby.members[0]!, "GET", "/users"));
      if (found !== wanted) throw new Error(`${found} instead of ${wanted}`);
      return true;
    });
    journal.check("standby has the source's users", []);
  }
}

interface Users {
  readonly users: readonly { name: string; roles: string[] }[];
}
