/** @jsxImportSource #console */
/** The section about managed mode on the Members page: intended size, what is waiting, and the recent steps. */
import { plural } from "../../base/text/format";
import type { NewMembers } from "../../service/managed/new-members";
import {
  addingIn,
  type ManagedState,
  type NamedChange,
  type Step,
  type Wait,
  waitText,
} from "../../service/managed/state";
import type { ClusterView } from "../../service/status/cluster-status";
import { NoticeBox, Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { Live } from "../components/live";
import { Prose, ProseParagraph } from "../components/prose";
import { State } from "../components/state";
import { type Column, Table } from "../components/table";
import { Commands, Fact, Facts, Time } from "../components/values";
import type { Html } from "../html";
import { address } from "../query";
import { plainText } from "../words";

const stepsShown = 20;

/** The reason alone may also mean that a change would break the quorum. */
const isQuorumLoss = ({ reason, cause }: Wait): boolean => reason === "no-quorum" && cause !== undefined;

/** Whether the leader adds, replaces and promotes members automatically. */
export function isManaged({ managed }: Pick<ClusterView, "managed">): boolean {
  return managed?.size !== undefined;
}

/** `oldId` distinguishes a replaced member from a new one with the same name. */
export function progressAddress(
  { add, remove }: { readonly [Key in keyof NamedChange]?: string | undefined },
  oldId?: string,
): string {
  return address("/ui/members/progress", { add, remove, id: add === remove ? oldId : undefined });
}

export function PausedNotice(): Html {
  return (
    <NoticeBox tone="warn" title="Managed mode is paused">
      <p>
        The change takes effect when you <a href="/ui/members/resume">resume managed mode</a>.
      </p>
    </NoticeBox>
  );
}

export function ManagedSection({
  managed,
  start,
  nowMs,
}: {
  readonly managed: ManagedState;
  /** Undefined if the reader may not see this member's settings. */
  readonly start: NewMembers | undefined;
  readonly nowMs: number;
}): Html {
  const { size, isPaused, steps } = managed;
  const toggle = isPaused ? (
    <LinkButton href="/ui/members/resume">Resume managed mode</LinkButton>
  ) : (
    <LinkButton href="/ui/members/pause">Pause managed mode</LinkButton>
  );
  return (
    <Section
      title="Managed mode"
      id="managed"
      actions={
        <Live id="managed-toggle" class="actions" still>
          {size !== undefined && [<LinkButton href="/ui/members/scale">Scale cluster</LinkButton>, toggle]}
        </Live>
      }
    >
      <Live id="managed" as="div" class="stack" still>
        {size !== undefined && <ManagedFacts managed={managed} size={size} />}
        <Waiting managed={managed} />
        {start !== undefined && <StartCommands start={start} />}
        <Table
          caption="Recent automatic actions"
          class="access-table log-lines"
          columns={stepColumns(nowMs)}
          rows={steps.slice(0, stepsShown)}
          empty="No actions yet. Managed mode starts when all members run with --peers."
        />
      </Live>
    </Section>
  );
}

function ManagedFacts({ managed, size }: { readonly managed: ManagedState; readonly size: number }): Html {
  const { voters, isPaused, members, expected, excluded } = managed;
  const changing = members.filter(({ state }) => state !== "voter");
  const halt = isPaused ? "Paused" : managed.waiting.some(isQuorumLoss) ? "No quorum" : undefined;
  return (
    <Facts class="compact">
      <Fact label="Intended size">{plural(size, "voting member")}</Fact>
      <Fact label="Current size">
        {voters <= size && voters + addingIn(managed) >= size ? (
          plural(voters, "voting member")
        ) : (
          <State tone="warn">{plural(voters, "voting member")}</State>
        )}
      </Fact>
      <Fact label="Repair and scaling">
        {halt === undefined ? "Active" : <State tone="warn">{halt}</State>}
      </Fact>
      {changing.length > 0 && (
        <Fact label="In progress">
          {changing.map(({ name, state }) => `${plainText(name)} (${state})`).join(", ")}
        </Fact>
      )}
      {expected.map(({ name, replaces }) => (
        <Fact label={replaces === undefined ? "Adding" : `Replacing ${plainText(replaces)} with`}>
          <a href={progressAddress({ add: name, remove: replaces })}>{plainText(name)}</a>
        </Fact>
      ))}
      {excluded.length > 0 && <Fact label="Cannot rejoin until added">{plainText(excluded.join(", "))}</Fact>}
    </Facts>
  );
}

export function StartCommands({ start }: { readonly start: NewMembers }): Html {
  return (
    <>
      {start.instructions.map((text) => (
        <ProseParagraph text={text} />
      ))}
      <Commands title="" of={start.commands.map((text) => ({ tool: "start", text }))} />
    </>
  );
}

export function Waiting({ managed }: { readonly managed: ManagedState }): Html {
  const waiting = managed.waiting.filter(({ reason, member }) => reason !== "paused" || member !== undefined);
  if (waiting.length === 0) return <></>;
  const isExpected = waiting.every(({ reason }) => ["removed", "catching-up", "busy"].includes(reason));
  return (
    <NoticeBox tone={isExpected ? "muted" : "warn"} title="Waiting">
      {waiting.map((wait) => (
        <p>
          {isQuorumLoss(wait) ? (
            <>
              Nothing is repaired or scaled without a quorum. <a href="/ui/">Overview</a> shows what to do.
            </>
          ) : (
            <Prose text={waitText(wait)} />
          )}
        </p>
      ))}
    </NoticeBox>
  );
}

const stepColumns = (nowMs: number): readonly Column<Step>[] => [
  { head: "Step", names: true, cell: ({ summary }) => plainText(summary) },
  { head: "Reason", bare: true, cell: ({ reason }) => <span class="muted">{plainText(reason)}</span> },
  {
    head: "Time",
    bare: true,
    numeric: true,
    priority: 1,
    cell: ({ atMs }) => <Time atMs={atMs} nowMs={nowMs} coarse />,
  },
];
