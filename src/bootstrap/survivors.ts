/** Finds out whether a cluster runs without this member. Managed mode has `managed/survey.ts` for that. */
import { isMajority } from "../base/domain/majority";
import type { LogIdentity } from "../storage/wal/types";
import type { JoinIo } from "./join";
import type { PeerAnswer } from "./peer-pages";

const timeoutMs = 2_000;
const urlsMax = 64;

/** Asks `urls`, and then the other members that they know, because those may have been added since. */
export async function findSurvivors(
  { clusterId, memberId }: LogIdentity,
  urls: readonly string[],
  io: Pick<JoinIo, "askPeers">,
): Promise<{ readonly answers: PeerAnswer[]; readonly hasQuorum: boolean }> {
  const ask = async (some: readonly string[]) => {
    const all = await io.askPeers([...new Set(some)].slice(0, urlsMax), timeoutMs);
    return all.filter((answer) => answer.clusterId === clusterId && answer.isEtcd !== true);
  };
  const answers = await ask(urls);
  const others = answers.flatMap(({ members }) => members).filter(({ id }) => id !== memberId);
  answers.push(
    ...(await ask(others.flatMap(({ peerUrls }) => peerUrls).filter((url) => !urls.includes(url)))),
  );
  return { answers, hasQuorum: isQuorum(answers) };
}

/** Whether the members that gave `answers` are a majority of the voters that one of them knows. */
export function isQuorum(answers: readonly PeerAnswer[]): boolean {
  return answers.some(({ members }) => {
    const voters = members.filter(({ isLearner }) => !isLearner);
    const running = voters.filter(({ peerUrls }) =>
      answers.some(({ peerUrl }) => peerUrls.includes(peerUrl)),
    );
    return isMajority(running.length, voters.length);
  });
}
