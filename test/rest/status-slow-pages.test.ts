/** A slow console page must report the same member status as a fast one. */
import { expect, spyOn, test } from "bun:test";
import { seriesMethods, statusMethod } from "../../src/service/status/cluster-status";
import { freshMs } from "../../src/service/status/member-state";
import { until } from "../tools/until";
import { RestHarness } from "./harness";

/** Delays the other member's time series until every member status from before the request is stale. */
function delaySeries({ server: { member } }: RestHarness): void {
  const call = member.calls.call.bind(member.calls) as (...args: unknown[]) => Promise<unknown>;
  let statusAtMs = -Infinity;
  const delayed = async (...args: unknown[]): Promise<unknown> => {
    const [method, startMs] = [args[1], performance.now()];
    const response = await call(...args);
    if (method === statusMethod) statusAtMs = startMs;
    const hasNewStatus = () => statusAtMs > startMs + freshMs;
    if (method === seriesMethods.hour) await until("the member is polled again", hasNewStatus);
    return response;
  };
  spyOn(member.calls, "call").mockImplementation(delayed as typeof member.calls.call);
}

test("a page and a live update that wait for a time series still know the status of the members", async () => {
  await using held = new AsyncDisposableStack();
  const members = await RestHarness.startCluster(2);
  for (const member of members) {
    held.defer(() => member.stop());
    delaySeries(member);
  }
  const urls = [`${members[0]!.url}/ui/`, `${members[1]!.url}/ui/live?page=/ui/&once`];
  const pages = await Promise.all(urls.map(async (url) => (await fetch(url)).text()));
  for (const page of pages) {
    const sentence = /class="verdict-sentence">(.*?)<\/p>/s.exec(page)![1];
    expect(sentence).not.toMatch(/Waiting for|unreachable|can be reached/);
  }
});
