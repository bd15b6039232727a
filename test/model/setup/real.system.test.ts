import { test } from "bun:test";
import { isFullLevel } from "../../tools/level";
import { compare, type History } from "./comparison";
import { RealMembers } from "./real-members";

/**
 * With few restarts, this history wipes a member, changes a role outside the file, removes a user and restores the
 * users.
 */
const short: History = { seed: 17_110, steps: 12, startsAsStandby: false };
/** One file takes effect before the promotion, and one after it. */
const promotion: History = { seed: 83, steps: 7, startsAsStandby: true };
const long = [1, 2, 3, 4].map((seed): History => ({ seed, steps: 40, startsAsStandby: seed % 2 === 0 }));
const histories = isFullLevel ? [short, promotion, ...long] : [short];

test.each(histories)("real members do what the model does: seed $seed", async (history) => {
  await using members = await RealMembers.create();
  await compare(members, { ...history, without: ["certify", "follow"] });
});
