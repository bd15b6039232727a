/** @jsxImportSource #console */
/** Locks and elections, with their holders, waiters and fencing revisions. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import type { LockQueue } from "../../../service/browse/lock-browser";
import { isPlaceKey } from "../../../service/locks/queue";
import { Empty, Section } from "../../components/boxes";
import { NextPageButton } from "../../components/button";
import { Live } from "../../components/live";
import { State, Tag } from "../../components/state";
import { Table } from "../../components/table";
import { Bytes, CommandsSection, ExactTime } from "../../components/values";
import { WriterName } from "../../components/writer";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { address } from "../../query";
import { countOf } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { ctl, curl, restCtl } from "./commands";
import { leasePage } from "./lease-page";
import { Countdown } from "./leases";
import { KeyLink, leaseHref, LeaseLink } from "./links";
import { parameter, prefixHref, queryBytes } from "./list-url";

const queuesMax = 20;

export const locksPage = leasePage("/locks", "locks", async (request, { staleNotice, timesOf }) => {
  const { call, query, origin, services } = request;
  const from = toBinaryString(queryBytes(query, "from") ?? emptyBytes);
  const { queues, next } = await services.browser.locks.page(from, queuesMax, call);
  const times = await timesOf(queues.flatMap(({ contenders }) => contenders.map(({ lease }) => lease)));
  return {
    title: "Locks and elections",
    body: (
      <>
        <p class="lead muted">
          The fencing revision increases with each new holder. External systems can use it to reject requests
          from a client that has lost the lock.
        </p>
        <Live id="locks" as="div" still>
          {staleNotice}
          {queues.length === 0 && <Empty title="No locks or elections" />}
          {queues.map((queue) => (
            <QueueTable request={request} queue={queue} times={times} />
          ))}
          {next !== undefined && (
            <div class="list-foot">
              <NextPageButton href={address("/ui/locks", parameter("from", fromBinaryString(next)))} />
            </div>
          )}
        </Live>
        <CommandsSection
          of={[
            restCtl(request, "lock --list"),
            curl(origin, "/locks"),
            ctl(request, "lock deploy"),
            ctl(request, "elect scheduler worker-1"),
          ]}
        />
      </>
    ),
  };
});

function QueueTable({
  request,
  queue: { name, isElection, length, contenders },
  times,
}: {
  readonly request: PageRequest;
  readonly queue: LockQueue;
  readonly times: ReadonlyMap<bigint, number | undefined>;
}): Html {
  const {
    services: { history, browser },
    call,
    nowMs,
  } = request;
  const title = plainLine(fromBinaryString(name), 80) || "Unnamed";
  return (
    <Section
      title={title}
      actions={
        <>
          <Tag>{isElection ? "Election" : "Lock"}</Tag>
          <a href={prefixHref(fromBinaryString(`${name}/`))}>{`${countOf(length - 1)} waiting`}</a>
        </>
      }
    >
      <Table
        caption={`Queue for ${title}`}
        class="queue"
        rows={contenders}
        columns={[
          {
            head: "Position",
            names: true,
            cell: (kv) => (
              <span class="row">
                {kv === contenders[0] ? (
                  <State tone="ok" icon={isElection ? "crown" : "lock"}>
                    {isElection ? "Leader" : "Holder"}
                  </State>
                ) : (
                  <State tone="muted" icon="clock">{`Waiter ${contenders.indexOf(kv)}`}</State>
                )}
                {isPlaceKey(fromBinaryString(name), kv) ? (
                  isElection && <Bytes of={kv.value} bytesMax={40} />
                ) : (
                  <span>
                    Other key: <KeyLink of={kv.key} />
                  </span>
                )}
              </span>
            ),
          },
          { head: "Client", cell: (kv) => <WriterName writer={history.writerOf(kv.createRevision)} /> },
          { head: "Fencing revision", numeric: true, cell: (kv) => String(kv.createRevision) },
          {
            head: "Queued",
            priority: 3,
            cell: (kv) => <ExactTime atMs={history.timeOf(kv.createRevision)} nowMs={nowMs} />,
          },
          { head: "Lease", priority: 3, cell: (kv) => <LeaseLink request={request} id={kv.lease} /> },
          {
            head: "Expires in",
            cell: (kv) => (kv.lease === 0n ? "never" : <Countdown remainingMs={times.get(kv.lease)} />),
          },
          {
            head: "Revoke",
            priority: 1,
            headContent: <span class="unseen">Revoke</span>,
            cell: ({ lease }) =>
              browser.leases.may(lease, "read", call) &&
              browser.leases.may(lease, "write", call) && (
                <span class="row-actions">
                  <a href={`${leaseHref(lease)}/revoke`}>Revoke</a>
                </span>
              ),
          },
        ]}
      />
    </Section>
  );
}
