/** Mistakes in the rule about old copies of a disk (R18). The random network of `src/consensus` finds all of them. */

/** `seed` is for the managed simulator, and is absent if no seed is known to find the mistake there. */
interface ReceiptMistake {
  readonly name: string;
  readonly what: string;
  readonly patches: readonly ReturnType<typeof inConsensus>[];
  readonly seed?: number;
  /** A seed of the random network that has found it. */
  readonly networkSeed: number;
}

const inConsensus = (name: string, find: string, replace: string) => ({
  file: `src/consensus/${name}.ts`,
  find,
  replace,
});

export const receiptMistakes: readonly ReceiptMistake[] = [
  {
    name: "no-receipts",
    what: "the recorded receipts have no effect",
    seed: 19,
    networkSeed: 1,
    patches: [inConsensus("raft", "this.#core.receipts = receipts;", "")],
  },
  {
    name: "votes-unchecked",
    what: "an outdated vote counts like any other",
    seed: 19,
    networkSeed: 42,
    patches: [inConsensus("candidate", 'isOutdated === true ? "outdated" : "granted"', '"granted"')],
  },
  {
    name: "leader-forgets",
    what: "a new leader lets an outdated member catch up",
    seed: 2,
    networkSeed: 1,
    patches: [inConsensus("receipts", "leadership?.honorsReceipts !== true", "true")],
  },
  {
    name: "receipts-only-at-election",
    what: "a leader ignores the receipts that it applies during its term",
    networkSeed: 4,
    patches: [inConsensus("raft", "honorReceipts(this.#core);", "")],
  },
  {
    name: "receipt-index-only",
    what: "a log that is long enough is taken to have its receipt",
    networkSeed: 102,
    patches: [
      inConsensus(
        "receipts",
        "receipt.index > log.commit && log.term(receipt.index) !== receipt.term",
        "receipt.index > log.lastIndex",
      ),
    ],
  },
  {
    name: "reads-unchecked",
    what: "an outdated member answers heartbeats, which confirm reads",
    seed: 2,
    networkSeed: 1,
    patches: [
      inConsensus(
        "follower",
        "const { commit, receipt } = message;",
        "const commit = 0, receipt = undefined;",
      ),
    ],
  },
  {
    name: "receipts-void-if-all-vote",
    what: "a leader ignores the receipts although it had a majority without the outdated votes",
    seed: 2,
    networkSeed: 4,
    patches: [inConsensus("candidate", "honorsReceipts: hasMajority", "honorsReceipts: !isUnanimous(core)")],
  },
  {
    name: "receipt-is-commit",
    what: "a follower gets a receipt for committed entries that it has not acknowledged",
    seed: 1,
    networkSeed: 4,
    patches: [inConsensus("receipts", "follower === undefined ? entryAt", "true ? entryAt")],
  },
  {
    name: "no-unanimous-election",
    what: "outdated votes never count, so a cluster whose disks were all restored has no leader",
    networkSeed: 25,
    patches: [inConsensus("candidate", "hasMajority || isUnanimous(core)", "hasMajority")],
  },
  {
    name: "unanimous-election-keeps-receipts",
    what: "a leader that needed outdated votes stops those members",
    networkSeed: 25,
    patches: [inConsensus("candidate", "honorsReceipts: hasMajority", "honorsReceipts: true")],
  },
  {
    name: "snapshot-to-outdated-member",
    what: "an outdated member catches up by a snapshot",
    seed: 47,
    networkSeed: 1,
    patches: [
      inConsensus("leader", "const receipt = newestReceipt(core, follower);", "const receipt = undefined;"),
    ],
  },
  {
    name: "votes-for-the-original",
    what: "an old machine counts the votes that were granted to the member",
    networkSeed: 148,
    patches: [inConsensus("vote", "receipt: core.receipts.get(message.from),", "")],
  },
];
