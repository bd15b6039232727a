/**
 * etcd's MemberRemove leaves a member's place open, so managed mode would admit the machine again, with all data. It is
 * refused rather than taken for a removal by name, because etcd's procedure to replace a member begins with it.
 */
import { refusals, StoreError } from "../../base/errors";
import type { MemberId } from "../../base/ids";
import { keepData } from "../../base/text/keep-data";
import { shellQuoted } from "../../base/text/shell-words";
import { placesOf, surplusOf } from "../../member/managed/facts";
import type { MemberWith } from "../../member/member";
import { awaitFirstRecord } from "./first-record";
import { recordOf } from "./state";

/** Refusal: `wouldRejoin`. */
export async function checkRemoval(
  host: MemberWith<"cluster" | "membership" | "requests" | "state">,
  id: MemberId,
): Promise<void> {
  // A member that lags may not know the record or the place yet.
  await host.linearizable();
  await awaitFirstRecord(host);
  const instead = insteadOfRemoval(host, id);
  if (instead === undefined) return;
  const { code, text } = refusals.wouldRejoin;
  throw new StoreError(code, `${text}. ${instead}`, true, "wouldRejoin");
}

/** What to do instead of removing this member by id. Undefined if that is allowed. */
export function insteadOfRemoval(host: MemberWith<"managed" | "state">, id: MemberId): string | undefined {
  const record = recordOf(host);
  if (record === undefined) return undefined;
  const isOutsideKubernetes = host.options.managed?.isOutsideKubernetes;
  const facts = { record, members: host.state.cluster.members(), isOutsideKubernetes };
  const places = placesOf(facts);
  const name = places.find(({ member }) => member?.ID === id)?.name;
  // A learner that an operator has added has no place. A missing or shared name cannot be removed by name.
  if (!name || places.filter((place) => place.name === name).length > 1) return undefined;
  if (surplusOf(facts).some((place) => place.name === name)) return undefined;
  return [
    `To repair ${name}, restart it with an empty data directory. ${keepData}.`,
    ...(isOutsideKubernetes === false
      ? ["To shrink a StatefulSet, use keelson scale, or with Helm, lower replicas."]
      : []),
    `To remove ${name}, run: keelson managed remove ${shellQuoted(name)}`,
  ].join(" ");
}
