/** @jsxImportSource #console */
/** Copies and renames keys by replacing their prefix. */
import { emptyBytes, toBinaryString } from "../../../base/bytes";
import { isRefusal } from "../../../base/errors";
import { skippedLocksText } from "../../../service/restore/wording";
import { type CopyOptions, planCopy, guardsOf } from "../../../bulk/rewrites";
import { countSelected, type Selection } from "../../../bulk/selection";
import { Problem } from "../../../api/http/problem";
import { Empty } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Form, TextField } from "../../components/form";
import { Bytes, type Command, Fact } from "../../components/values";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { Query } from "../../query";
import { fieldProblem } from "../../refusal";
import { plural } from "../../../base/text/format";
import { joinSentences } from "../../../base/text/sentences";
import { fieldText, plainLine } from "../../../values/visible";
import { StaleNotice } from "./banners";
import { keyHref, prefixHref } from "./list-url";
import { confirmFlags, ctl, joined, searchOptions } from "./commands";
import { changesSelection, forReaders, maySome, readsSelection } from "./rights";
import { selectionOf, selectionQuery, selectionText } from "./selection";
import { planContent } from "./write";

const verbs = ["Copy", "Rename"] as const;
type Verb = (typeof verbs)[number];

const pathOf = (verb: Verb): string => `/keys/${verb.toLowerCase()}`;
const isOneKey = ({ prefix, ticked }: Selection): boolean =>
  ticked?.prefixes.length === 0 && ticked.keys.length === 1 && ticked.keys[0]!.length === prefix.length;

export const copyPages = verbs.map((verb): Page => ({
  path: pathOf(verb),
  memory: "large",
  ...forReaders,
  allows:
    verb === "Rename"
      ? changesSelection
      : (may, query) => readsSelection(may, query) && maySome(may, "write", emptyBytes),
  render: (request) => formContent(request, verb, selectionOf(request.query)),
}));

export const copyActions = verbs.map((verb): Action => ({
  path: `${pathOf(verb)}/preview`,
  readOnly: true,
  memory: "bulk",
  ...forReaders,
  run: (request) => preview(request, verb),
}));

async function formContent(request: PageRequest, verb: Verb, selection: Selection): Promise<PageContent> {
  const { prefix, search } = selection;
  const fresh = await request.services.browser.confirm();
  const count = search === undefined ? await countSelected(request, selection, 0) : undefined;
  const label = isOneKey(selection)
    ? "New key"
    : prefix.length === 0
      ? "New prefix"
      : `New prefix to replace ${plainLine(prefix, 60)}`;
  return {
    title: `${verb} ${count === undefined ? "matching keys" : plural(count, "key")}`,
    trail: [{ text: "Keys", href: prefixHref(prefix) }],
    body: (
      <>
        {!fresh && <StaleNotice request={request} />}
        {count === 0 ? (
          <Empty title={`No keys to ${verb.toLowerCase()}`}>
            <LinkButton href="/ui/keys">Back to Keys</LinkButton>
          </Empty>
        ) : (
          <Form request={request} action={`${pathOf(verb)}/preview`} class="narrow selection compares">
            <input type="hidden" name="selection" value={selectionQuery(selection)} />
            <p>{`Source: ${selectionText(selection)}`}</p>
            <TextField
              label={label}
              name="to"
              help={
                verb === "Copy"
                  ? "Only values are copied, not leases or history."
                  : "Values and leases are moved. History remains under the old names."
              }
              mono
              width={48}
              value={`${verb === "Copy" ? "copy-of-" : ""}${fieldText(prefix) ?? ""}`}
              required
              autofocus
              autocomplete="on"
            />
            <Checkbox name="overwrite">Overwrite existing keys</Checkbox>
            <Button kind="primary">Preview changes</Button>
            <p class="muted note">Nothing is written until you confirm.</p>
          </Form>
        )}
      </>
    ),
  };
}

/** Undefined for a rename between nested prefixes, which `ctl rename` rejects because it works in several steps. */
function copyCommand(
  request: PageRequest,
  { prefix, search, ticked = { keys: [], prefixes: [prefix] } }: Selection,
  { to, renames, overwrite }: CopyOptions,
  guards: readonly string[],
): Command | undefined {
  const command = `${renames ? "rename" : "copy"} ${overwrite ? "--overwrite" : "--skip-existing"}`;
  const targetOf = (source: Uint8Array) => Buffer.concat([to, source.subarray(prefix.length)]);
  const isNested = (source: Uint8Array): boolean => {
    const [one, other] = [toBinaryString(source), toBinaryString(targetOf(source))];
    return one.startsWith(other) || other.startsWith(one);
  };
  if (renames && ticked.prefixes.some(isNested)) return undefined;
  return joined([
    ...ticked.prefixes.map((one) =>
      ctl(request, `${command} --prefix${searchOptions(search)}${confirmFlags(guards)}`, one, targetOf(one)),
    ),
    ...ticked.keys.map((key) => ctl(request, command, key, targetOf(key))),
  ]);
}

async function preview(request: PostRequest, verb: Verb): Promise<Outcome> {
  const { form, services } = request;
  const selection = selectionOf(new Query(form.text("selection") ?? ""));
  const { prefix } = selection;
  const to = form.bytes("to") ?? emptyBytes;
  const fresh = await services.browser.confirm();
  const options = { to, renames: verb === "Rename", overwrite: form.text("overwrite") !== undefined };
  let plan;
  try {
    plan = await planCopy(request, selection, options);
  } catch (error) {
    if (isRefusal(error, "permissionDenied"))
      throw fieldProblem("to", "You do not have permission to access these keys.");
    throw error;
  }
  if (plan instanceof Problem) throw fieldProblem("to", joinSentences(plan.message, plan.details.fix));
  const guards = await guardsOf(request, prefix, plan.writes);
  const content = planContent(request, plan, {
    guards,
    command: copyCommand(request, selection, options, guards),
    title: verb,
    verb,
    done: `${verb === "Copy" ? "copied" : "renamed"} from ${plainLine(prefix, 80) || "the empty prefix"} to ${plainLine(to, 80)}`,
    ...(verb === "Copy" ? {} : { to: isOneKey(selection) ? keyHref(to) : prefixHref(to) }),
    fresh,
    warnings: plan.locks === 0 ? [] : [`Skipped: ${skippedLocksText(plan.locks)}`],
    facts: (
      <>
        <Fact label="From" help={`as of revision ${plan.revision}`}>
          {selectionText(selection)}
        </Fact>
        <Fact label="To">
          <Bytes of={to} />
        </Fact>
      </>
    ),
  });
  return { kind: "page", content };
}
