/** @jsxImportSource #console */
/** What the overview suggests while the cluster has fewer than three members. */
import type { ClusterView } from "../../service/status/cluster-status";
import { canWrite } from "../../service/status/verdict-types";
import { Section } from "../components/boxes";
import { JoinCommands } from "../components/join";
import { Commands } from "../components/values";
import type { Html } from "../html";
import type { PageRequest } from "../page";
import { freeNames, localPeerUrl } from "../words";
import { isManaged } from "./managed";
import { ctlCommand } from "./member-commands";

/** Whether the cluster is one member that other machines cannot reach. Unlike the verdict, it ignores problems. */
export function isLocalMember({ members: [first, second], managed }: ClusterView): boolean {
  if (first === undefined || second !== undefined || managed !== undefined) return false;
  return first.status?.posture.loopbackOnly === true && localPeerUrl(first) !== undefined;
}

export function FirstSteps({ request }: { readonly request: PageRequest }): Html {
  return (
    <Section title="Getting started">
      <div class="halves first-steps">
        <div class="stack">
          <p>
            <a href="/ui/key/new">Create a key</a> in the console or with this command, then find it in{" "}
            <a href="/ui/keys">Keys</a>.
          </p>
          <Commands title="" of={[ctlCommand(request, "put greeting hello")]} />
        </div>
        <div class="stack">
          <p>
            Try a three-member cluster with sample data, or{" "}
            <a href="/ui/help/production">set up for production</a>.
          </p>
          <Commands title="" of={[{ tool: "keelson", text: "keelson demo" }]} />
        </div>
      </div>
    </Section>
  );
}

/** Suggests growing an unmanaged cluster to three members. Hidden if there is a learner, which has its own prompt. */
export function MoreMembers({
  view,
  request,
}: {
  readonly view: ClusterView;
  readonly request: PageRequest;
}): Html {
  const missing = 3 - view.members.length;
  const isGrowing = view.members.some(({ learner, name }) => learner || name === "");
  if (
    missing <= 0 ||
    isGrowing ||
    isLocalMember(view) ||
    isManaged(view) ||
    !request.may.root ||
    !canWrite(view)
  )
    return <></>;
  return (
    <Section
      title={missing === 1 ? "Add a third member" : "Add two members"}
      lead={`A three-member cluster tolerates the failure of any one member. Run ${missing === 1 ? "this command on another machine" : "these commands on two other machines"}, replacing ADDRESS. A new member joins as a learner and is promoted automatically once it has caught up.`}
    >
      <JoinCommands view={view} request={request} names={freeNames(view, missing)} />
    </Section>
  );
}
