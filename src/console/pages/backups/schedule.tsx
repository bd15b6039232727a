/** @jsxImportSource #console */
/** The forms that set and stop the backup schedule. */
import { BadSchedule, keepDefault, logIntervalDefault } from "../../../config/backups/schedule";
import { isRefusal } from "../../../base/errors";
import type { BackupSchedule } from "../../../destination/options";
import { NoticeBox } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { Checkbox, DraftBase, Form } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { type Command, Commands } from "../../components/values";
import { succeeded } from "../../outcome";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { curl, curlJson, keelson } from "../keys/commands";
import { flagText } from "../restore/commands";
import { fieldOf, postedValues, ScheduleFields, type Values } from "./schedule-fields";
import { backupsArea, ScheduleFacts } from "./status";

const suggested: BackupSchedule = {
  when: "1h",
  to: [],
  keep: keepDefault,
  logInterval: logIntervalDefault,
  maxAge: "auto",
};

export const schedulePage: Page = {
  ...backupsArea,
  path: "/backups/schedule",
  memory: "small",
  async render(request) {
    const { schedule, recipients, version, destinations } = await request.services.backups.status();
    // Saving resumes the listed destinations, so a paused one must be entered on purpose.
    const to = (schedule?.to ?? []).filter(
      (name) => !destinations.some((one) => one.destination === name && one.paused),
    );
    return {
      ...formOf(request, { ...(schedule ?? suggested), to, recipients }, version),
      ...(schedule && { actions: <LinkButton href="/ui/backups/stop">Stop backups</LinkButton> }),
    };
  },
};

function formOf(request: PageRequest, values: Values, version: number): PageContent {
  return {
    title: "Backup schedule",
    body: (
      <>
        <Form request={request} action="/backups/schedule" inPlace id="schedule">
          <DraftBase name="version" value={version} />
          <ScheduleFields values={values} />
          {request.services.backups.needsEncryptionChoice && (
            <Checkbox name="unencrypted" checked={values.isUnencrypted === true}>
              Without a key, store unencrypted backups although the data directory is encrypted
            </Checkbox>
          )}
          <div class="actions">
            <Button kind="primary">Test and save</Button>
            <CancelButton href="/ui/backups" />
          </div>
        </Form>
        <FormCommand form="schedule" action="/backups/schedule" of={saveCommands(request, values)} />
      </>
    ),
  };
}

function posted({ form }: PostRequest): { values: Values; version: number } {
  const version = Number(/^\d{1,15}$/.exec(form.text("version") ?? "")?.[0] ?? 0);
  return { values: postedValues(form), version };
}

/** An empty field asks for unencrypted backups only if it was cleared, or together with the checkbox. */
function setsRecipients({ recipients, isUnencrypted }: Values, before: readonly string[]): boolean {
  return recipients.length > 0 || before.length > 0 || isUnencrypted === true;
}

function saveCommands(
  request: PageRequest,
  values: Values,
  before = request.services.backups.recipients,
): [Command, Command] {
  const { recipients, isUnencrypted: _, ...schedule } = values;
  const isRelevant = setsRecipients(values, before);
  const flags = [
    ...flagText("when", schedule.when),
    ...schedule.to.flatMap((to) => flagText("to", to.trim())),
    ...flagText("keep", schedule.keep || keepDefault),
    ...(schedule.logInterval ? flagText("log-interval", schedule.logInterval) : []),
    ...flagText("max-age", schedule.maxAge || "auto"),
    ...recipients.flatMap((recipient) => flagText("recipient", recipient.trim())),
    ...(recipients.length === 0 && isRelevant ? ["--no-encryption"] : []),
  ];
  return [
    keelson(request, `backup schedule set ${flags.join(" ")}`),
    curlJson(request.origin, "PUT", "/backups/schedule", { ...schedule, ...(isRelevant && { recipients }) }),
  ];
}

/** The conflict page: shows the schedule that was saved concurrently, and below it the form with the user's input. */
function outdated(request: PageRequest, values: Values): Outcome {
  const { schedule, recipients, version } = request.services.backups.local();
  const { title, body: form } = formOf(request, values, version);
  const body = (
    <div class="stack">
      <div id="problem" tabindex="-1" autofocus>
        <NoticeBox tone="warn" title="The schedule was changed after this form was opened" role="alert">
          <p>
            {schedule === undefined
              ? "Nothing was saved. Backups are now stopped, and saving again starts them."
              : `Nothing was saved. Saving again replaces this schedule, which backs up to ${schedule.to.join(", ")}:`}
          </p>
          {schedule && <ScheduleFacts of={schedule} recipients={recipients} />}
        </NoticeBox>
      </div>
      {form}
    </div>
  );
  return { kind: "page", content: { title, body, status: 409 } };
}

export const saveSchedule: Action = {
  ...backupsArea,
  path: "/backups/schedule",
  memory: "small",
  async run(request) {
    const { services, call } = request;
    const { values, version } = posted(request);
    // Check for a conflict first. After a validation error, the form would offer the current schedule's options, which
    // may not include the ones that the user selected.
    await services.backups.schedule();
    if (services.backups.local().version !== version) return outdated(request, values);
    const before = services.backups.recipients;
    try {
      if (!setsRecipients(values, before) && services.backups.needsEncryptionChoice)
        throw new BadSchedule(
          "recipients",
          "the data directory is encrypted; enter a public key, or select the checkbox below",
        );
      const recipients = setsRecipients(values, before) ? values.recipients : undefined;
      const { schedule, warnings } = await services.backups.setSchedule(
        { ...values, recipients },
        version,
        call,
      );
      return succeeded(
        "/ui/backups",
        `Backups scheduled: ${schedule.when}, to ${schedule.to.join(", ")}`,
        saveCommands(request, { ...values, ...schedule }, before)[0],
        warnings[0],
      );
    } catch (error) {
      if (error instanceof BadSchedule) throw fieldProblem(fieldOf(error, request.form), error.problem);
      if (!isRefusal(error, "recordChanged")) throw error;
      return outdated(request, values);
    }
  },
};

export const showScheduleCommand = commandAction(saveSchedule, (request) => {
  const { values, version } = posted(request);
  return formOf(request, values, version);
});

const stopCommand = (request: PageRequest) => keelson(request, "backup schedule off --yes");

export const stopPage: Page = {
  ...backupsArea,
  path: "/backups/stop",
  memory: "small",
  render: (request) => ({
    title: "Stop backups",
    body: (
      <div class="stack">
        <p>This stops scheduled backups and log archiving. Existing backups are retained.</p>
        <Form request={request} action="/backups/stop">
          <div class="actions">
            <Button kind="danger">Stop backups</Button>
            <CancelButton href="/ui/backups" />
          </div>
        </Form>
        <Commands of={[stopCommand(request), curl(request.origin, "/backups/schedule", "-X DELETE")]} />
      </div>
    ),
  }),
};

export const stopSchedule: Action = {
  ...backupsArea,
  path: "/backups/stop",
  memory: "small",
  async run(request) {
    await request.services.backups.removeSchedule(request.call);
    return {
      kind: "done",
      to: "/ui/backups",
      notice: { tone: "warn", text: "Scheduled backups stopped." },
      command: stopCommand(request).text,
    };
  },
};
