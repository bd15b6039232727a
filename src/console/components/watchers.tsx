/** @jsxImportSource #console */
/** The clients that watch a key. */
import type { FoundWatchers } from "../../service/watch/watchers";
import type { Html } from "../html";
import { countOf, plural } from "../../base/text/format";
import { plainText } from "../words";
import { Table } from "./table";

export function Watchers({ found }: { readonly found: FoundWatchers }): Html {
  const { watches, silent } = found;
  const none =
    silent.length === 0
      ? "No clients are watching this key."
      : "No watches were found on the reachable members.";
  return (
    <div class="stack-tight watchers">
      <p>{watches === 0 ? none : `${plural(watches, "watch covers", "watches cover")} this key.`}</p>
      <WatchingClients found={found} />
    </div>
  );
}

export function WatchingClients({ found: { clients, silent } }: { readonly found: FoundWatchers }): Html {
  return (
    <>
      {clients.length > 0 && (
        <Table
          caption="Watching clients"
          rows={clients}
          columns={[
            {
              head: "Client",
              names: true,
              cell: ({ address }) =>
                address === "" ? "this console" : address === "@" ? "Unix socket" : <code>{address}</code>,
            },
            { head: "User", cell: ({ user }) => plainText(user) || <span class="muted">none</span> },
            { head: "Member", cell: ({ member }) => plainText(member) },
            { head: "Watches", numeric: true, cell: ({ watches }) => countOf(watches) },
          ]}
        />
      )}
      {silent.length > 0 && (
        <p class="muted">{`The list may be incomplete: no response from ${plainText(silent.join(", "))}.`}</p>
      )}
    </>
  );
}
