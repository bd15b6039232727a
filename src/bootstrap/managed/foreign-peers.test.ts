import { expect, test } from "bun:test";
import { ForeignPeers } from "./foreign-peers";
import type { PeerSurvey } from "./survey";

type Parts = ConstructorParameters<typeof ForeignPeers>;
const storedUrl = "http://new:2380";

async function conditionBeside(url: string): Promise<string> {
  const cluster = {
    members: () => [{ ID: 3n, name: "m3", peerURLs: [storedUrl] }],
    configuration: () => ({ voters: [3n] }),
  };
  const member = { id: 3n, clusterId: 1n, state: { cluster }, managed: {}, linearizable: async () => {} };
  const peers = new ForeignPeers(
    member as unknown as Parts[0],
    { incarnation: "a", forkId: () => "" },
    { size: 1 } as Parts[2],
    { monotonicMs: () => 0 } as Parts[3],
  );
  const hello = { incarnation: "b", name: "m3", peerUrls: [url], memberId: "3", cluster: { id: "1" } };
  const survey = { discovered: [url], answers: new Map([[url, hello]]), failures: new Map() };
  await peers.judge(survey as unknown as PeerSurvey);
  return JSON.stringify(peers.condition());
}

test("a machine that a member may have left is to be stopped, not emptied", async () => {
  expect(await conditionBeside("http://old:2380")).toContain(
    "If m3 at http://old:2380 is a copy of m3, or a machine that it has left, only stop it. If --peers",
  );
  expect(await conditionBeside(storedUrl)).not.toContain("only stop it");
});
