/**
 * Checks membership changes, which add or remove one member at a time, and computes the resulting
 * configuration (thesis §4.1, §4.2.1).
 */
import type { MemberId } from "../base/ids";
import type { Configuration, ConfigurationChange } from "./types";

/**
 * The configuration after `change`. Undefined if the change would add an existing member, remove an unknown member, or
 * remove the last voter. Promoting a learner to a voter is allowed.
 */
export function changed(
  configuration: Configuration,
  change: ConfigurationChange,
): Configuration | undefined {
  const { voters, learners } = configuration;
  const id = change.memberId;
  const votes = voters.includes(id);
  const learns = learners.includes(id);
  switch (change.type) {
    case "add-voter":
      if (votes || id === 0n) return undefined;
      return { voters: withMember(voters, id), learners: learners.filter((other) => other !== id) };
    case "add-learner":
      if (votes || learns || id === 0n) return undefined;
      return { voters, learners: withMember(learners, id) };
    case "remove":
      if (!votes && !learns) return undefined;
      if (votes && voters.length === 1) return undefined;
      return {
        voters: voters.filter((other) => other !== id),
        learners: learners.filter((other) => other !== id),
      };
  }
}

function withMember(members: readonly MemberId[], id: MemberId): readonly MemberId[] {
  return [...members, id].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
}
