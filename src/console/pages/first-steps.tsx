/** @jsxImportSource #console */
/** What the overview suggests while the cluster has only one member. */
import type { ClusterView } from "../../service/status/cluster-status";
import { Section } from "../components/boxes";
import { JoinCommands } from "../components/join";
import { Commands } from "../components/values";
import type { Html } from "../html";
import type { PageRequest } from "../page";
import { localPeerUrl } from "../words";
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

/** Suggests adding two members. Shown only to root, for a single unmanaged member that is not local-only. */
export function AddTwo({
  view,
  request,
}: {
  readonly view: ClusterView;
  readonly request: PageRequest;
}): Html {
  if (view.members.length > 1 || isLocalMember(view) || isManaged(view) || !request.may.root) return <></>;
  return (
    <Section
      title="Add two members"
      lead="A three-member cluster tolerates the failure of any one member. Run these commands on two other machines, replacing ADDRESS. Each member joins as a learner and is promoted automatically once it has caught up."
    >
      <JoinCommands view={view} request={request} names={["db-2", "db-3"]} />
    </Section>
  );
}
