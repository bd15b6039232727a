/** @jsxImportSource #console */
/** Follows a member that joins automatically, from its start command until it votes. */
import { plural } from "../../base/text/format";
import type { ClusterView } from "../../service/status/cluster-status";
import { isFresh } from "../../service/status/member-state";
import { LinkButton } from "../components/button";
import { JoinCommands } from "../components/join";
import { Step } from "../components/steps";
import type { Html } from "../html";
import type { PageRequest } from "../page";
import { lagOf, nameOf } from "../words";
import { Feed } from "./members";
import { memberAt, type NewMember } from "./new-member";

export function JoinSteps({
  request,
  view,
  next,
  first,
  dataDirectory = `${next.name}.keelson`,
}: {
  readonly request: PageRequest;
  readonly view: ClusterView;
  readonly next: NewMember;
  /** The number of the first step. */
  readonly first: number;
  readonly dataDirectory?: string;
}): Html {
  const joined = memberAt(next, view.members);
  const runs = joined !== undefined && isFresh(joined);
  const votes = runs && !joined.learner;
  const voters = view.members.filter(({ learner }) => !learner);
  const memberAddress = { peerUrl: next.peer, clientUrl: next.client, dataDirectory };
  return (
    <>
      <Step number={first} title="Start the new member" state={runs ? "done" : "now"}>
        {!runs && (
          <>
            <p class="muted">Run this command on the new member's machine, with an empty data directory.</p>
            <JoinCommands view={view} request={request} names={[next.name]} memberAddress={memberAddress} />
          </>
        )}
      </Step>
      <Step
        number={first + 1}
        title="Wait for it to catch up"
        state={votes ? "done" : joined === undefined ? "later" : "now"}
      >
        {joined === undefined && (
          <p class="muted">The member joins as a learner and is promoted automatically.</p>
        )}
        {joined !== undefined && !votes && (
          <p>
            Replication: <Feed member={joined} view={view} />. Lag: {lagOf(joined)}
          </p>
        )}
        {votes && (
          <>
            <p role="status">{`${nameOf(joined)} has caught up and was promoted. ${voters.filter(isFresh).length} of ${plural(voters.length, "voting member")} are reachable.`}</p>
            <p>
              <LinkButton href="/ui/members" kind="primary">
                Back to Members
              </LinkButton>
            </p>
          </>
        )}
      </Step>
    </>
  );
}
