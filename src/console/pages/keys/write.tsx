/** @jsxImportSource #console */
/**
 * Previews planned writes and runs them. They run as one transaction if the user asks for that and they fit into one.
 * Otherwise they run as a background job.
 */
import { utf8Text } from "../../../base/bytes";
import type { QuotaError } from "../../../base/errors";
import { hex16 } from "../../../base/ids";
import { breachText } from "../../../base/domain/quota";
import { byteField } from "../../../api/http/byte-fields";
import { NoticeBox, Warnings } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { Form } from "../../components/form";
import { Commands, Facts, SizeFact } from "../../components/values";
import type { Html } from "../../html";
import { nameJob } from "../job";
import { quotaHref } from "../quotas/links";
import { succeeded } from "../../outcome";
import type { Action, Outcome, PageContent, PageRequest } from "../../page";
import { plural } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { RegistryWarning, StaleNotice } from "./banners";
import { isAtomic, startWriteJob, writeAtomically } from "../../../bulk/write-job";
import { singleWrites, sizeOfAll, type Write, type WriteList } from "../../../service/kv/batches";
import { ctl, curlJson, curlTxn, keelson } from "./commands";
import { PlanCounts, PlannedKeys } from "./planned-keys";
import { type About, plansOf, type Work } from "./plan";
import { planWarnings, type WritePlan } from "../../../bulk/write-plan";
import { withheldOf } from "../../../bulk/planned-objects";
import { kubernetesPart } from "../../../bulk/store";
import { ConfirmationFields, requireConfirmed } from "./confirmations";

const commandWritesMax = 50;
const commandBytesMax = 16 * 1024;

function fitsCommand(writes: WriteList): boolean {
  if (writes.length > commandWritesMax || sizeOfAll(writes) > commandBytesMax) return false;
  return ![...writes].some(
    ({ key, value, source }) =>
      value !== undefined && [key, source?.key ?? key].some((one) => kubernetesPart(one) === "secret"),
  );
}

function operationJson({ key, value, lease }: Write): { readonly put?: object; readonly delete?: object } {
  if (value === undefined) return { delete: byteField("key", key) };
  return {
    put: {
      ...byteField("key", key),
      ...byteField("value", value),
      ...(lease ? { lease: hex16(lease) } : {}),
    },
  };
}

/**
 * Returns shell commands that make these writes. The commands do not check the keys' mod revisions, because these will
 * have changed by the time the script runs.
 */
export function scriptOf(request: PageRequest, writes: WriteList): string {
  if (!fitsCommand(writes))
    return `# Omitted: the changes to ${plural(writes.length, "key")} are too large or contain Kubernetes Secrets`;
  const lineOf = (write: Write): string => {
    const { key, value, lease } = write;
    const command =
      value === undefined
        ? ctl(request, "del", key)
        : ctl(request, `put${lease ? ` --lease=${hex16(lease)}` : ""} --`, key, value);
    return (command ?? curlTxn(request.origin, { then: [operationJson(write)] })).text;
  };
  return singleWrites(writes).map(lineOf).join("\n");
}

export function wayBackScript(request: PageRequest, write: Write): string {
  if (!fitsCommand([write])) return scriptOf(request, [write]);
  const [key, value] = [write.key, write.value!].map((bytes) =>
    bytes.includes(0) ? undefined : utf8Text(bytes),
  );
  return key === undefined || value === undefined
    ? curlJson(request.origin, "POST", "/rollbacks", operationJson(write).put!).text
    : keelson(request, `rollback put${write.lease ? ` --lease=${hex16(write.lease)}` : ""}`, key, value).text;
}

function guardedJson(writes: WriteList): object {
  const all = singleWrites(writes);
  return {
    compare: all.map(({ key, base }) => ({
      ...byteField("key", key),
      target: "modRevision",
      number: String(base),
    })),
    then: all.map(operationJson),
  };
}

function isOneStep(request: PageRequest, work: Work): boolean {
  return work.to !== undefined && isAtomic(request, work);
}

export function OverQuota({ of: { breach } }: { readonly of: QuotaError }): Html {
  return (
    <NoticeBox tone="warn" title="These changes would exceed a quota">
      <p>
        {`Quota: ${breachText(breach)}. Increase the quota, or reduce the amount of data.`}{" "}
        <a href={quotaHref(breach.target)}>Show quota</a>
      </p>
    </NoticeBox>
  );
}

export function planContent(request: PageRequest, plan: WritePlan, about: About): PageContent {
  const { deleted, skipped, writes, bytes, revision, forbidden } = plan;
  const work = { ...plan, ...about };
  const writtenKeys = writes.length - withheldOf(plan);
  const button = `${about.verb} ${plural(writtenKeys, "key")}`;
  return {
    title: writtenKeys === 0 ? "Nothing to write" : `${button}?`,
    trail: [{ text: "Keys", href: "/ui/keys" }],
    body: (
      <>
        {!about.fresh && <StaleNotice request={request} />}
        <Warnings of={[...(about.warnings ?? []), ...planWarnings(plan)]} />
        <RegistryWarning keys={singleWrites(Iterator.from(writes).take(100)).map(({ key }) => key)} />
        <Facts class="key-facts">
          {about.facts}
          <PlanCounts plan={plan} about={about} />
          <SizeFact label="Size" bytes={bytes} />
        </Facts>
        <PlannedKeys plan={plan} about={about} />
        {forbidden !== undefined ? (
          <NoticeBox tone="warn" title={`You do not have permission to write ${plainLine(forbidden)}`} />
        ) : plan.overQuota !== undefined ? (
          <OverQuota of={plan.overQuota} />
        ) : writtenKeys === 0 ? (
          <NoticeBox tone={skipped > 0 ? "warn" : "ok"} title="No changes to apply">
            {skipped > 0 && (
              <p>To replace the existing keys, go back and select “Overwrite existing keys”.</p>
            )}
            <LinkButton href="/ui/keys">Back to Keys</LinkButton>
          </NoticeBox>
        ) : (
          <>
            <p class="lead">
              {isOneStep(request, work)
                ? `Compared at revision ${revision}. The changes are applied in one transaction, which fails if any of these keys has changed since.`
                : `Compared at revision ${revision}. The changes are applied in batches of up to 64 keys, one transaction per batch. Keys that have changed since are skipped and reported.`}
            </p>
            <Form request={request} action="/keys/write" class="decide">
              <input
                type="hidden"
                name="plan"
                value={plansOf(request.services).keep(work, request.nowMs, request.call.caller.user)}
              />
              <ConfirmationFields guards={about.guards ?? []} count={deleted} />
              <div class="actions">
                {" "}
                <Button
                  kind={deleted > 0 ? "danger" : "primary"}
                  reason={about.fresh ? undefined : "This member cannot reach a leader."}
                >
                  {button}
                </Button>
                <CancelButton href="/ui/keys" />
              </div>
            </Form>
            <div class="section">
              {about.command ? (
                <Commands of={[about.command]} />
              ) : (
                fitsCommand(writes) && <Commands of={[curlTxn(request.origin, guardedJson(writes))]} />
              )}
            </div>
          </>
        )}
      </>
    ),
  };
}

export const writeKeys: Action = {
  path: "/keys/write",
  memory: "large",
  section: "keys",
  permission: "write",
  run(request) {
    const { services, form, nowMs } = request;
    const plan = plansOf(services).take(form.text("plan"), nowMs, ({ guards = [], deleted }) =>
      requireConfirmed(form, { guards, count: deleted }),
    );
    return carryOut(request, plan);
  },
};

export async function carryOut(request: PageRequest, work: Work): Promise<Outcome> {
  const { writes, done, to = "" } = work;
  const whole =
    work.script === undefined ? work.command?.text : fitsCommand(writes) ? undefined : work.script;
  const command = { text: whole ?? scriptOf(request, writes) };
  const count = plural(writes.length, "key");
  if (!isOneStep(request, work)) {
    const { id } = startWriteJob(request, work);
    nameJob(id, work.title);
    return {
      kind: "done",
      to: `/ui/jobs/${id}`,
      summary: `${work.title} started: ${count} to be ${done}`,
      command: command.text,
    };
  }
  const revision = await writeAtomically(request, work);
  if (revision !== undefined) return succeeded(to, `${count} ${done} at revision ${revision}`, command);
  const body = (
    <NoticeBox tone="warn" title="One of the keys has changed since the preview" role="alert">
      <p>Nothing was written. Review the keys and try again.</p>
      <div class="actions">
        <LinkButton href="/ui/keys">Back to Keys</LinkButton>
      </div>
    </NoticeBox>
  );
  return { kind: "page", content: { title: "Write conflict", status: 409, body } };
}
