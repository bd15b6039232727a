/** @jsxImportSource #console */
/** Shows the encryption of the members' data directories. */
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { encryptionText, otherKeysText, usesEncryption } from "../../service/status/encryption-summary";
import type { Html } from "../html";
import { isFresh } from "../../service/status/member-state";
import { nameOf, plainText } from "../words";
import { Section } from "./boxes";
import { State } from "./state";
import { type Column, Table } from "./table";
import { Meter, Time } from "./values";

/** Nothing is shown of a member that does not respond, because it may have restarted with another key. */
const reportOf = (member: MemberView) => (isFresh(member) ? member.status?.encryption : undefined);
const summaryOf = (member: MemberView) => ({ name: nameOf(member), encryption: reportOf(member) });

export function EncryptionState({ member }: { readonly member: MemberView }): Html {
  const { state, progress = 0, problem } = reportOf(member) ?? {};
  const text = encryptionText(summaryOf(member));
  const tone = problem !== undefined ? "warn" : state === "encrypted" ? "ok" : "muted";
  return (
    <>
      <State tone={tone}>{text[0]!.toUpperCase() + text.slice(1)}</State>
      {(state === "encrypting" || state === "decrypting") && <Meter share={progress} label={text} />}
    </>
  );
}

function columnsOf(members: readonly MemberView[], nowMs: number): Column<MemberView>[] {
  const detailsOf = (member: MemberView): string => {
    const { problem, pending = [] } = reportOf(member) ?? {};
    return plainText(problem ?? pending[0]?.message ?? "");
  };
  return [
    { head: "Member", names: true, cell: nameOf },
    { head: "Data directory", priority: 1, cell: (member) => <EncryptionState member={member} /> },
    {
      head: "Master key",
      cell(member) {
        const keyId = reportOf(member)?.masterKeyId;
        return keyId === undefined ? "–" : <code>{plainText(keyId)}</code>;
      },
    },
    {
      head: "Data key created",
      priority: 3,
      cell(member) {
        const atMs = reportOf(member)?.dataKeyCreatedAtMs;
        return atMs === undefined ? "–" : <Time atMs={atMs} nowMs={nowMs} coarse />;
      },
    },
    ...(members.some(detailsOf) ? [{ head: "Details", cell: detailsOf }] : []),
  ];
}

/** Empty unless a member uses encryption. */
export function EncryptionSection({
  view,
  nowMs,
}: {
  readonly view: ClusterView;
  readonly nowMs: number;
}): Html {
  const members = view.members.map(summaryOf);
  if (!usesEncryption(members)) return <></>;
  return (
    <Section
      title="Encryption at rest"
      lead={`Each member requires the listed master key to start. ${otherKeysText(members, view.conditions)}`}
    >
      <Table caption="Encryption at rest" columns={columnsOf(view.members, nowMs)} rows={view.members} />
    </Section>
  );
}
