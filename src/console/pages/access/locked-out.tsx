/** @jsxImportSource #console */
/** Lists the recent clients, and which of them would be rejected once authentication is on. */
import type { ActivityView } from "../../../service/status/activity/activity";
import { reportRowsMax, type Subject } from "../../../service/status/activity/report";
import { hostOf } from "../../../service/status/activity/sampler";
import { NoticeBox } from "../../components/boxes";
import { State } from "../../components/state";
import { type Column, Table } from "../../components/table";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { plural, spanOf, written } from "../../../base/text/format";
import { nameOf, plainText } from "../../words";

interface Client {
  readonly of: Subject;
  readonly isRejected: boolean;
  readonly why: string;
}

const isSameProgram = (a: Subject, b: Subject): boolean => a.client === b.client && a.agent === b.agent;

/** The clients that have sent requests or hold a connection, except browsers that only show the console. */
function subjectsOf({ clients, loads, connections }: ActivityView): Subject[] {
  const onlyBrowses = (of: Subject): boolean => {
    const own = loads.filter((load) => isSameProgram(load.of, of));
    return own.length > 0 && own.every((load) => load.of.method === "Console");
  };
  const subjects = clients.map(({ of }) => of).filter((of) => !onlyBrowses(of));
  for (const { of } of connections) {
    const idle = { ...of, client: hostOf(of.client ?? "") };
    if (!subjects.some((other) => isSameProgram(other, idle))) subjects.push(idle);
  }
  return subjects;
}

function judged(of: Subject, { errors }: ActivityView, { services, call }: PageRequest): Client {
  // A client that has a password tries to log in even while authentication is off.
  if (errors.some((row) => row.of.cause === "auth-disabled" && isSameProgram(row.of, of)))
    return { of, isRejected: false, why: "Sends credentials (not verified)" };
  if (!of.user) return { of, isRejected: true, why: "Locked out: no credentials seen" };
  const user = services.rights.user(of.user, call);
  if (user === undefined) return { of, isRejected: true, why: "Locked out: user not found" };
  const isRejected = user.roles.length === 0;
  return { of, isRejected, why: isRejected ? "Locked out: user has no roles" : "User exists and has a role" };
}

const columns: readonly Column<Client>[] = [
  {
    head: "Client",
    names: true,
    cell: ({ of }) =>
      `${of.user ? `${plainText(of.user)} at ` : ""}${of.client === "@" ? "Unix socket" : of.client}`,
  },
  { head: "Program", cell: ({ of }) => of.agent || "Unknown" },
  {
    head: "With authentication enabled",
    priority: 1,
    cell: ({ isRejected, why }) => <State tone={isRejected ? "warn" : "muted"}>{why}</State>,
  },
];

export async function lockedOutClients(request: PageRequest): Promise<Html> {
  const view = await request.services.activity.view("24h", undefined, request.call);
  const clients = subjectsOf(view)
    .map((of) => judged(of, view, request))
    .sort((a, b) => Number(b.isRejected) - Number(a.isRejected));
  const rejected = clients.filter(({ isRejected }) => isRejected).length;
  const silent = view.members.filter(({ answered }) => !answered).map(nameOf);
  const span = written(spanOf(view.coveredMs));
  return (
    <>
      {rejected > 0 && (
        <NoticeBox
          tone="warn"
          title={`${plural(rejected, "client")} seen in the last ${span} would be locked out`}
        >
          <p>
            REST clients that already send a password or the admin token are also listed, but will continue to
            work.
          </p>
        </NoticeBox>
      )}
      <Table
        caption="Recent clients"
        columns={columns}
        rows={clients}
        empty={`No clients in the last ${span}.`}
      />
      {view.clients.length >= reportRowsMax && <p class="muted">Only the busiest clients are listed.</p>}
      {silent.length > 0 && (
        <p class="muted">{`Clients of ${silent.join(", ")} are not listed: no response.`}</p>
      )}
    </>
  );
}
