/** `--dry-run` of the commands that change the membership. The member computes the preview, as for the console. */
import type { MembershipPreviewJson } from "../../rest/operations/cluster";
import { Failure } from "../framework/failure";
import { exit } from "./failure";
import type { RestRequest } from "../rest-request";
import { getJson, requestJson } from "./rest";
import type { Session } from "./session";
import { safe } from "../inspect/screen";

type Quorum = MembershipPreviewJson["before"];

const figures: Readonly<Record<string, (quorum: Quorum) => number | string>> = {
  "Voting members": ({ voters }) => voters.length,
  "Required for quorum": ({ quorum }) => quorum,
  Reachable: ({ reachable }) => reachable.length,
  "Failures tolerated": ({ spare }) => (spare < 0 ? "no quorum" : spare),
};

/** A request that changes the membership. */
export type MembershipRequest =
  | RestRequest<"POST", "/members" | `/members/${string}/${"promote" | "lead"}`>
  | RestRequest<"PUT" | "DELETE", `/members/${string}`>;

/** Prints the preview of the request that `requestOf` returns. Fails if the change would be rejected. */
export async function previewMembership(
  session: Session,
  requestOf: (members: readonly { readonly ID: bigint; readonly name: string }[]) => MembershipRequest,
): Promise<void> {
  session.requireFormat("simple", "json");
  // A serializable read, because the preview is also needed when there is no quorum.
  const { members } = await getJson(session, "/members?serializable=true", "--dry-run");
  const request = requestOf(members.map(({ id, name }) => ({ ID: BigInt(`0x${id}`), name })));
  const preview = (await requestJson(
    session,
    { ...request, path: `${request.path}?dryRun=true`, isReadOnly: true },
    "--dry-run",
  )) as MembershipPreviewJson;
  const { before, after, needed, problems, refusal } = preview;
  const names = needed.map((id) => members.find((member) => member.id === id)?.name || id).sort();
  const lines = [
    ...Object.entries(figures).map(([label, of]) => `${`${label}:`.padEnd(22)}${of(before)} -> ${of(after)}`),
    ...problems,
    ...(names.length > 1 ? [`Writes would require all of these members: ${names.join(", ")}.`] : []),
    "Dry run: nothing was changed",
  ];
  session.show({ json: preview, simple: () => lines.map(safe) });
  if (refusal !== undefined)
    throw new Failure(
      exit.error,
      safe(`the leader would reject this change: ${refusal.error}. ${refusal.instead}`),
    );
  if (before.spare < 0)
    throw new Failure(exit.error, "the change would fail because the cluster has no quorum");
}
