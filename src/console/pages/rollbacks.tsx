/** @jsxImportSource #console */
/**
 * A put can be set to roll back automatically unless it is kept in time. This file has the list of such puts, the
 * banner on the key's page, and the "keep" and "roll back" actions.
 */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import { secondsText } from "../../base/text/format";
import { Problem } from "../../api/http/problem";
import { formatTime } from "../../base/text/time";
import { canceledRollbacksWarnings, type Rollback } from "../../service/safeguards/rollbacks";
import { Empty, NoticeBox, Warnings } from "../components/boxes";
import { Button } from "../components/button";
import { Form } from "../components/form";
import { Live } from "../components/live";
import { Table } from "../components/table";
import { type Command, Commands } from "../components/values";
import type { Html } from "../html";
import { succeeded } from "../outcome";
import type { Action, Page, PageRequest } from "../page";
import { plainLine } from "../../values/visible";
import { keelson, keelsonWith } from "./keys/commands";
import { KeyLink } from "./keys/links";
import { keyHref } from "./keys/list-url";

function timeLeft({ leftMs }: Rollback): string {
  const seconds = Math.ceil(leftMs / 1_000);
  return seconds <= 0 ? "now" : `in ${secondsText(seconds)}`;
}

function outcome({ previousRevision }: Rollback): string {
  return previousRevision === 0
    ? "The key will be deleted"
    : `The value from revision ${previousRevision} will be restored`;
}

function endCommand(request: PageRequest, how: "keep" | "roll-back", { revision }: Rollback): Command {
  return keelson(request, `rollback ${how === "keep" ? "keep" : "now"} --revision ${revision}`);
}

export function pendingRollback({ services, call }: PageRequest, keyBytes: Uint8Array): Rollback | undefined {
  const key = toBinaryString(keyBytes);
  return services.rollbacks.list(call).find((one) => one.key === key);
}

/** Warns that the previewed write cancels pending rollbacks. `affects` receives keys as binary strings. */
export function RollbackWarning({
  request: { services, call },
  affects,
}: {
  readonly request: PageRequest;
  readonly affects: (key: string) => boolean;
}): Html {
  return (
    <Warnings
      of={canceledRollbacksWarnings(
        services.rollbacks
          .list(call)
          .map(({ key }) => key)
          .filter(affects),
      )}
    />
  );
}

/**
 * The banner for a put that will be rolled back unless it is kept. A `<Live>` element must not contain a form.
 * So the form is outside, and the buttons name it in their `form` attribute.
 */
export function RollbackBanner({
  request,
  keyBytes,
}: {
  readonly request: PageRequest;
  readonly keyBytes: Uint8Array;
}): Html {
  const rollback = pendingRollback(request, keyBytes);
  return (
    <div class="rollback">
      <Form request={request} action="/rollbacks/end" id="end-rollback" class="bare" />
      <Live id="rollback" as="div" still>
        {rollback !== undefined && (
          <NoticeBox tone="warn" title="This change will be rolled back">
            <p>{`${outcome(rollback)} at ${formatTime(rollback.untilMs)} unless you keep the change. The rollback runs even if you close this page.`}</p>
            {request.may.write(keyBytes) && (
              <div class="row">
                <Button
                  kind="primary"
                  icon="check"
                  form="end-rollback"
                  name="keep"
                  value={String(rollback.revision)}
                >
                  Keep change
                </Button>
                <Button
                  icon="rotate-ccw"
                  form="end-rollback"
                  name="roll-back"
                  value={String(rollback.revision)}
                >
                  Roll back now
                </Button>
              </div>
            )}
          </NoticeBox>
        )}
      </Live>
      {/* The countdown is updated separately, so that the buttons are not replaced each second. */}
      <Live id="rollback-left" as="p" class="rollback-left" still>
        {rollback !== undefined && `Rollback ${timeLeft(rollback)}`}
      </Live>
    </div>
  );
}

export const rollbacksPage: Page = {
  path: "/rollbacks",
  memory: "large",
  section: "rollbacks",
  permission: "user",
  live: true,
  render(request) {
    const { services, call } = request;
    const pending = services.rollbacks.list(call);
    const href = ({ key }: Rollback) => keyHref(fromBinaryString(key));
    return {
      title: "Pending rollbacks",
      body: (
        <div class="stack">
          <p class="narrow-page">
            A change that is saved with an automatic rollback is rolled back unless you keep it in time. Use
            this for changes that could lock you out, such as routes or firewall rules.
          </p>
          <Live id="rollbacks" as="div" still>
            {pending.length === 0 ? (
              <Empty title="No pending rollbacks">
                <p>
                  To schedule one, edit a <a href="/ui/keys">key</a> and select “Automatic rollback” before
                  you save.
                </p>
              </Empty>
            ) : (
              <Table
                caption="Pending rollbacks"
                rows={pending}
                rowHref={href}
                columns={[
                  { head: "Key", names: true, cell: ({ key }) => <KeyLink of={fromBinaryString(key)} /> },
                  { head: "Revision", numeric: true, cell: (one) => String(one.revision) },
                  { head: "Rollback action", bare: true, cell: outcome },
                  { head: "Due", bare: true, numeric: true, cell: timeLeft },
                ]}
              />
            )}
          </Live>
          <Commands
            of={[
              keelson(request, "rollback list"),
              ...(pending[0] === undefined
                ? [keelson(request, "rollback put --after 5m", "example/route", "192.0.2.1")]
                : [endCommand(request, "keep", pending[0]), endCommand(request, "roll-back", pending[0])]),
            ]}
          />
        </div>
      ),
    };
  },
};

export const endRollback: Action = {
  path: "/rollbacks/end",
  memory: "small",
  section: "rollbacks",
  permission: "write",
  async run(request) {
    const { form, services, call } = request;
    const how = form.text("keep") === undefined ? "roll-back" : "keep";
    await services.history.catchUp(call);
    const rollback = services.rollbacks
      .list(call)
      .find(({ revision }) => String(revision) === form.text(how));
    if (rollback === undefined)
      throw new Problem("not-found", "The rollback of that change is no longer pending.", {
        fix: "It was kept, rolled back, or replaced by a newer change. Check the key's history.",
      });
    const revision = await services.rollbacks.end(BigInt(rollback.revision), how, call);
    const key = fromBinaryString(rollback.key);
    const name = plainLine(key, 80);
    const text = how === "keep" ? `Change to ${name} kept` : `${name} rolled back at revision ${revision}`;
    // A replayed write has another revision.
    const command =
      keelsonWith(request, `rollback ${how === "keep" ? "keep" : "now"}`, {}, key) ??
      endCommand(request, how, rollback);
    const to = keyHref(key, how === "roll-back" && rollback.previousRevision === 0 ? "/history" : "");
    return succeeded(to, text, command);
  },
};
