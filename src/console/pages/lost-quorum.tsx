/** @jsxImportSource #console */
/** What the Overview page advises while this member cannot reach a quorum. */
import { type Deployment, settingSteps, totalLossAdvice } from "../../service/deployment/advice";
import type { ClusterView } from "../../service/status/cluster-status";
import { Instructions, LastResort, NextStep } from "../components/recovery";
import { Prose } from "../components/prose";
import type { Child, Html } from "../html";

/** Under that name a forced recovery keeps the revision, as etcd's does. */
const underEtcdName =
  "If the member runs under the name `etcd`, as with kubeadm, restart the API servers and other clients that cache data.";

const addAgain =
  "The cluster then has one member. Add the others again on the Members page, with empty data directories; keep a copy of the old ones.";
const startAgain =
  "Start the lost members again, or replace them on the Members page. They rejoin with a fresh copy of the data.";

export function LostQuorum({ view: { verdict, deployment } }: { readonly view: ClusterView }): Html {
  const { safe = [], forced, choice, survivor } = verdict.remedies ?? {};
  return (
    <>
      {safe.length > 0 && (
        <NextStep>
          {safe.map((text) => (
            <Instructions of={[text]} />
          ))}
        </NextStep>
      )}
      {forced !== undefined && (
        <ForcedRecovery deployment={deployment} choice={choice} survivor={survivor}>
          See <a href="/ui/help/restore#recover-from-quorum-loss">Recover from quorum loss</a>.
        </ForcedRecovery>
      )}
    </>
  );
}

export function ForcedRecovery({
  deployment,
  choice = "Choose the intact member with the highest Raft index in `keelson ctl endpoint status`.",
  survivor,
  children,
}: {
  readonly deployment: Deployment;
  readonly choice?: string | undefined;
  readonly survivor?: string | undefined;
  readonly children?: Child;
}): Html {
  return (
    <LastResort
      title="force a new cluster"
      risk="Only if most members, or their data, are permanently lost. Acknowledged writes that the surviving member has not received are lost."
    >
      <Instructions
        of={[
          "Make sure that the lost members cannot return with their data.",
          choice,
          ...(deployment === "static"
            ? [`Restart only ${survivor ?? "that member"}, with --force-new-cluster.`]
            : settingSteps(deployment, "force-new-cluster-on", survivor ?? "NAME")),
          "Remove the setting once the cluster accepts writes.",
          ...(deployment === "static" ? [underEtcdName, addAgain] : [startAgain]),
        ]}
      />
      <p class="muted">
        {deployment !== "static" && survivor === undefined && "NAME is the chosen member. "}
        <Prose text={`If no member has its data, ${totalLossAdvice(deployment)}.`} /> {children}
      </p>
    </LastResort>
  );
}
