/** The Snapshots page during a job on another member. The tests decide when that job may end. */
import { afterAll, afterEach, beforeAll, expect, mock, spyOn, test } from "bun:test";
import { hex16 } from "../../src/base/ids";
import { StoredSnapshots } from "../../src/service/snapshots/stored-snapshots";
import { at, RestHarness } from "../rest/harness";
import { RestoreClient } from "../tools/restores";
import { until } from "../tools/until";
import { type Visited, Visitor } from "./visitor";

let members: RestHarness[];
let visitor: Visitor;

beforeAll(async () => {
  members = await RestHarness.startCluster(2);
  visitor = new Visitor(members[0]!.url);
});
afterEach(() => mock.restore());
afterAll(() => Promise.all(members.map((member) => member.stop())));

const snapshotsOn = ({ links }: Visited) => links.filter((href) => /^\/ui\/snapshots\/[^/]+$/.test(href));

/** Starts a snapshot on the other member. Its progress stays at 25 % until `finish` is called. */
async function startHeldSnapshot() {
  const released = Promise.withResolvers<void>();
  const { member } = members[1]!.server;
  const pin = member.storage.snapshots.pin.bind(member.storage.snapshots);
  spyOn(member.storage.snapshots, "pin").mockImplementationOnce(async (onCancel) => {
    const snapshot = await pin(onCancel);
    const writeFile = snapshot.writeFile.bind(snapshot);
    spyOn(snapshot, "writeFile").mockImplementationOnce(async (path, progress) => {
      progress?.(1, 4);
      await released.promise;
      return writeFile(path, progress);
    });
    return snapshot;
  });
  const form = (await visitor.get("/ui/snapshots")).form("/ui/snapshots/take");
  const page = await visitor.submit(form, { member: hex16(member.id) });
  const id = new URL(page.url, visitor.base).searchParams.get("job")!;
  const finish = (): Promise<unknown> => {
    released.resolve();
    return new RestoreClient(visitor.base).resultOf(id);
  };
  return { page, id, finish };
}

test("the page and REST show the progress, although another member does the work", async () => {
  const { page, id, finish } = await startHeldSnapshot();
  await until("the progress is shown", async () =>
    /Running +Progress +25\s%/.test((await visitor.get(page.url)).text),
  );
  expect(at((await members[0]!.ask("GET", `/jobs/${id}`)).json, "progress")).toBe('{"done":1,"total":4}');
  await finish();
  expect((await visitor.get(page.url)).text).toMatch(/New snapshot +State +Done +Progress +100\s%/);
});

test("the page of a completed job lists its snapshot", async () => {
  const { page, finish } = await startHeldSnapshot();
  const list = StoredSnapshots.prototype.list;
  // The job ends after the members have listed their snapshots, and before the page is rendered.
  spyOn(StoredSnapshots.prototype, "list").mockImplementationOnce(async function (
    this: StoredSnapshots,
    ...parameters
  ) {
    const listed = await list.apply(this, parameters);
    await finish();
    return listed;
  });
  expect(snapshotsOn(await visitor.ended(page))).toHaveLength(snapshotsOn(page).length + 1);
});
