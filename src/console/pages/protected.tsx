/** @jsxImportSource #console */
/** Protected prefixes: their list, and the forms that add and remove one. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../base/bytes";
import { isRefusal } from "../../base/errors";
import { confirmationOf } from "../../service/safeguards/protection";
import { Empty, Section } from "../components/boxes";
import { Button } from "../components/button";
import { Form, TextField } from "../components/form";
import { prefixWarning } from "../components/prefix-warning";
import { actionsColumn, Table } from "../components/table";
import { type Command, CommandsSection, Mono } from "../components/values";
import { succeeded } from "../outcome";
import type { Action, Page, PageContent, PageRequest } from "../page";
import { address } from "../query";
import { fieldProblem } from "../refusal";
import { countOf } from "../../base/text/format";
import { plainLine } from "../../values/visible";
import { curl, keelson, keelsonWith } from "./keys/commands";
import { KeyLink } from "./keys/links";
import { base64Url, formBytes, parameter, prefixHref } from "./keys/list-url";

/** The `keelson` command, or curl for a prefix that cannot be a shell argument. */
function command(request: PageRequest, verb: "add" | "remove", prefix: Uint8Array): Command {
  return (
    keelsonWith(request, `protect ${verb}`, {}, prefix) ??
    curl(request.origin, `/protected64/${base64Url(prefix)}`, verb === "add" ? "-X PUT" : "-X DELETE")
  );
}

function content(request: PageRequest, typed: string): PageContent {
  const { services, call } = request;
  const prefixes = services.protection.list(call);
  return {
    title: "Protected prefixes",
    body: (
      <>
        <div class="stack">
          <p class="narrow-page">
            Range deletes that overlap a protected prefix are rejected for all clients, unless the request
            confirms the prefix. Writes, single-key deletes and lease expiry are not affected.
          </p>
          {prefixes.length === 0 ? (
            <Empty title="No protected prefixes">
              <p>
                Protect important data, such as <code>/registry/</code> in Kubernetes, so that a mistyped{" "}
                <code class="nowrap">del --prefix</code> cannot delete it.
              </p>
            </Empty>
          ) : (
            <Table
              caption="Protected prefixes"
              rows={prefixes}
              columns={[
                {
                  head: "Prefix",
                  names: true,
                  cell: (prefix) => (
                    <KeyLink of={fromBinaryString(prefix)} href={prefixHref(fromBinaryString(prefix))} />
                  ),
                },
                {
                  head: "Confirmation header",
                  priority: 3,
                  cell: (prefix) => (
                    <Mono text={`keelson-confirm: ${confirmationOf([prefix])}`} charactersMax={56} copy />
                  ),
                },
                {
                  head: "Keys",
                  numeric: true,
                  cell: (prefix) => countOf(services.space.usage(prefix, call).keys),
                },
                {
                  ...actionsColumn((prefix: string) => (
                    <Form request={request} action="/protected/remove" class="bare row-form">
                      <input type="hidden" name="prefix64" value={base64Url(fromBinaryString(prefix))} />
                      <Button>Remove protection</Button>
                    </Form>
                  )),
                  priority: 1,
                  numeric: true,
                },
              ]}
            />
          )}
        </div>
        <Section title="Protect a prefix">
          <Form request={request} action="/protected/add" inPlace>
            <TextField
              label="Prefix"
              name="prefix"
              help="Applications that delete ranges in this prefix will get an error."
              value={typed}
              mono
              width={36}
              placeholder="/registry/"
              required
              autocomplete="on"
            />
            <Button kind="primary" icon="shield-check">
              Protect prefix
            </Button>
          </Form>
        </Section>
        <CommandsSection
          of={[
            keelson(request, "protect list"),
            command(request, "add", Buffer.from(typed || "/registry/")),
            ...prefixes.slice(0, 1).map((prefix) => command(request, "remove", fromBinaryString(prefix))),
          ]}
        />
      </>
    ),
  };
}

export const protectedPage: Page = {
  path: "/protected",
  memory: "small",
  section: "protected",
  permission: "root",
  render: (request) => content(request, request.query.text("prefix") ?? ""),
};

const add: Action = {
  path: "/protected/add",
  memory: "small",
  section: "protected",
  permission: "root",
  async run(request) {
    const { form, services, call } = request;
    const prefix = form.bytes("prefix") ?? emptyBytes;
    try {
      await services.protection.protect(prefix, call);
    } catch (error) {
      if (!isRefusal(error, "emptyKey", "recordTooLarge")) throw error;
      const problem =
        prefix.length === 0
          ? "Enter a prefix, such as /registry/."
          : "The prefix is too long. Enter a shorter one.";
      throw fieldProblem("prefix", problem);
    }
    const text = `${plainLine(prefix, 80)} is now protected`;
    const warning = prefixWarning(request, toBinaryString(prefix));
    return succeeded("/ui/protected", text, command(request, "add", prefix), warning);
  },
};

const remove: Action = {
  path: "/protected/remove",
  memory: "small",
  section: "protected",
  permission: "root",
  async run(request) {
    const { form, services, call } = request;
    const prefix = formBytes(form, "prefix") ?? emptyBytes;
    await services.protection.unprotect(prefix, call);
    return {
      kind: "done",
      // Prefill the form with the prefix, so that one click protects it again.
      to: address("/ui/protected", parameter("prefix", prefix)),
      notice: { tone: "warn", text: `${plainLine(prefix, 80)} is no longer protected` },
      command: command(request, "remove", prefix).text,
    };
  },
};

export const protectedActions: readonly Action[] = [add, remove];
