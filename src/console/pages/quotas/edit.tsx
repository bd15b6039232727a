/** @jsxImportSource #console */
/** The form that sets or removes one quota. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type QuotaTarget, targetText } from "../../../base/domain/quota";
import {
  BadQuota,
  limitEntries,
  optionOf,
  type QuotaField,
  quotaFields,
} from "../../../service/quotas/quota-input";
import { Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { Checkbox, DraftBase, Form, Hidden, SelectField, TextField } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { prefixWarning } from "../../components/prefix-warning";
import { type Command, shellQuoted } from "../../components/values";
import type { Html } from "../../html";
import { succeeded } from "../../outcome";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { escapeBytes } from "../../query";
import { fieldProblem } from "../../refusal";
import { argumentOf, bytesParameter, curl, keelson, keelsonWith } from "../keys/commands";
import { base64Url, formBytes, queryBytes } from "../keys/list-url";
import { quotasPath } from "./links";
import { listQuotas } from "./tables";

const inputs = [
  ["bytes", "Bytes", "For example, 500MB or 2GiB. Prefixes only."],
  ["keys", "Keys", "Prefixes only."],
  ["requestsPerSecond", "Requests per second", "Per member."],
  ["writeBytesPerSecond", "Bytes written per second", "Per member. For example, 1MB."],
  ["watches", "Watches", "Per member."],
  ["leases", "Leases", "Cluster-wide."],
  ["weight", "Weight", "Used for fair scheduling. Default: 1."],
] as const;

type Texts = { readonly [Name in QuotaField]?: string };

interface Draft {
  readonly target: QuotaTarget;
  /** Whether the URL named the target. The form then shows all its limits, so an empty field removes one. */
  readonly isFixed: boolean;
  readonly exists: boolean;
  readonly texts: Texts;
  /** The limits when the form was opened. */
  readonly stored: Texts;
}

/** For the commands below a form that names no target yet. */
const example: Draft = {
  target: { kind: "prefix", name: "/registry/events/" },
  isFixed: false,
  exists: false,
  texts: { bytes: "500MB" },
  stored: {},
};

const bytesOf = ({ kind, name }: QuotaTarget): Uint8Array =>
  kind === "user" ? Buffer.from(name) : fromBinaryString(name);

function targetOf(kind: string | undefined, name: Uint8Array): QuotaTarget {
  return kind === "user"
    ? { kind, name: Buffer.from(name).toString() }
    : { kind: "prefix", name: toBinaryString(name) };
}

function draftOf({ form }: PostRequest): Draft {
  const fixedName = formBytes(form, "name");
  return {
    target: targetOf(form.text("kind"), fixedName ?? form.bytes("name") ?? emptyBytes),
    isFixed: fixedName !== undefined,
    exists: form.text("exists") === "true",
    texts: Object.fromEntries(quotaFields.map((field) => [field, form.text(field)?.trim() ?? ""])),
    stored: Object.fromEntries(new URLSearchParams(form.text("stored"))),
  };
}

function inputOf({ texts, isFixed }: Draft): Record<string, string | boolean> {
  const filled = Object.entries(texts).filter(([, text]) => text);
  const warnOnly = Boolean(texts.warnOnly);
  return { ...Object.fromEntries(filled), ...((isFixed || warnOnly) && { warnOnly }) };
}

/** Returns only the fields that the user changed, so that a concurrent change to another limit is not overwritten. */
function changesOf({ texts, stored }: Draft): Record<string, string | boolean> {
  const valueIn = (of: Texts, field: QuotaField) =>
    field === "warnOnly" ? Boolean(of[field]) : of[field] || "none";
  const changed = quotaFields.filter((field) => valueIn(texts, field) !== valueIn(stored, field));
  return Object.fromEntries(changed.map((field) => [field, valueIn(texts, field)]));
}

function pathOf(target: QuotaTarget): string {
  const name = bytesOf(target);
  return `/quotas?${target.kind === "user" ? `user=${escapeBytes(name)}` : bytesParameter("prefix", name)}`;
}

function setCommands(request: PageRequest, draft: Draft): [Command, ...Command[]] {
  const { target, isFixed, exists } = draft;
  const input = inputOf(draft);
  const body = `-X PUT -H 'Content-Type: application/json' -d ${shellQuoted(JSON.stringify(input))}`;
  const byCurl = curl(request.origin, pathOf(target) + (isFixed ? "" : "&merge"), body);
  const name = argumentOf(bytesOf(target));
  if (name === undefined) return [byCurl];
  const options = quotaFields.flatMap((field) => {
    const value = input[field];
    if (field === "warnOnly") return value ? "--warn-only" : exists ? "--warn-only=false" : [];
    const isPossible = target.kind === "prefix" || (field !== "bytes" && field !== "keys");
    if (value === undefined) return exists && isPossible ? `${optionOf(field)} none` : [];
    return `${optionOf(field)} ${shellQuoted(String(value))}`;
  });
  const words = [keelson(request, "quota set").text, optionOf(target.kind), name, ...options];
  return [{ tool: "keelson", text: words.join(" ") }, byCurl];
}

function HiddenTarget({ of }: { readonly of: QuotaTarget }): Html {
  return <Hidden fields={{ kind: of.kind, name64: base64Url(bytesOf(of)) }} />;
}

function content(request: PageRequest, draft: Draft): PageContent {
  const { target, isFixed, exists, texts } = draft;
  const shown = inputs.filter(
    ([field]) => !isFixed || target.kind === "prefix" || (field !== "bytes" && field !== "keys"),
  );
  return {
    title: isFixed ? `Quota on ${targetText(target)}` : "Set a quota",
    trail: [
      { text: "Space", href: "/ui/space" },
      { text: "Quotas", href: quotasPath },
    ],
    body: (
      <div class="narrow-page">
        <Form request={request} action="/space/quota/set" id="quota" inPlace>
          <p>
            Requests that exceed a limit are rejected.
            {target.kind === "prefix" && " All clients of a prefix share its limits."} Deletes are always
            allowed, and a limit below the current usage does not delete any data. Leave a field empty for no
            limit. <a href="/ui/help/space#quotas">Learn more</a>
          </p>
          {isFixed ? (
            <div class="field">
              <HiddenTarget of={target} />
              <Hidden fields={{ exists: String(exists) }} />
              <DraftBase name="stored" value={new URLSearchParams(draft.stored).toString()} />
            </div>
          ) : (
            <div class="quota-fields">
              <SelectField
                label="Applies to"
                name="kind"
                value={target.kind}
                options={[
                  { value: "prefix", text: "Key prefix" },
                  { value: "user", text: "User" },
                ]}
              />
              <TextField
                label="Prefix or user"
                name="name"
                help="If a quota already exists, limits that you leave empty are not changed."
                value={Buffer.from(bytesOf(target)).toString()}
                mono
                width={28}
                placeholder="/registry/events/"
                required
                autocomplete="on"
              />
            </div>
          )}
          <div class="quota-fields">
            {shown.map(([field, label, help]) => (
              <TextField
                label={label}
                name={field}
                help={help}
                value={texts[field]}
                width={12}
                autocomplete="on"
              />
            ))}
          </div>
          <Checkbox name="warnOnly" checked={Boolean(texts.warnOnly)}>
            Warn only: report requests that exceed a limit, but do not reject them
          </Checkbox>
          <Button kind="primary">Set quota</Button>
        </Form>
        <FormCommand
          form="quota"
          action="/space/quota/set"
          of={setCommands(request, target.name === "" ? example : draft)}
        />
        {exists && (
          <Section title="Remove this quota" lead="Removes all limits of this quota. Keys are not affected.">
            <Form request={request} action="/space/quota/remove">
              <HiddenTarget of={target} />
              <Button>Remove quota</Button>
            </Form>
          </Section>
        )}
      </div>
    ),
  };
}

export const quotaPage: Page = {
  path: "/space/quota",
  memory: "small",
  section: "space",
  permission: "root",
  async render(request) {
    const { query } = request;
    const user = query.bytes("user");
    const target = targetOf(user && "user", user ?? queryBytes(query, "prefix") ?? emptyBytes);
    const { quotas } = await listQuotas(request);
    const limits = quotas.find((quota) => Bun.deepEquals(quota.target, target))?.limits;
    const suggested = query.text("rate");
    const stored = Object.fromEntries(limitEntries(limits ?? {}));
    const texts = { ...(suggested && { requestsPerSecond: suggested }), ...stored };
    return content(request, {
      target,
      isFixed: target.name !== "",
      exists: limits !== undefined,
      texts,
      stored,
    });
  },
};

const set: Action = {
  path: "/space/quota/set",
  memory: "small",
  section: "space",
  permission: "root",
  async run(request) {
    const { services, call } = request;
    const draft = draftOf(request);
    try {
      await services.quotas.set(draft.target, changesOf(draft), call);
    } catch (error) {
      if (!(error instanceof BadQuota)) throw error;
      const [name = "name", label = `The ${error.field}`] =
        inputs.find(([field]) => field === error.field) ?? [];
      throw fieldProblem(name, `${label} ${error.problem}.`);
    }
    const text = `Quota on ${targetText(draft.target)} set`;
    const warning = draft.target.kind === "prefix" ? prefixWarning(request, draft.target.name) : undefined;
    return succeeded(quotasPath, text, setCommands(request, draft)[0], warning);
  },
};

const remove: Action = {
  path: "/space/quota/remove",
  memory: "small",
  section: "space",
  permission: "root",
  async run(request) {
    const { target } = draftOf(request);
    await request.services.quotas.remove(target, request.call);
    const command =
      keelsonWith(request, "quota remove", { [optionOf(target.kind).slice(2)]: bytesOf(target) }) ??
      curl(request.origin, pathOf(target), "-X DELETE");
    return succeeded(quotasPath, `Quota on ${targetText(target)} removed`, command);
  },
};

export const quotaActions: readonly Action[] = [
  set,
  commandAction(set, (request) => content(request, draftOf(request))),
  remove,
];
