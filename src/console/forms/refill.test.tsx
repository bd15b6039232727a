/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { Visited } from "../../../test/console/visitor";
import { Problem } from "../../api/http/problem";
import { Disclosure } from "../components/boxes";
import { Checkbox, DraftBase, Form, Hidden, SelectField, TextArea, TextField } from "../components/form";
import { fieldProblem } from "../refusal";
import { refilled } from "./refill";

const request = { formToken: "token", newFormId: () => "first" };
const options = ["a", "b&c"].map((value) => ({ value, text: value }));
const body = (
  <>
    <Form request={request} action="/other">
      <TextField label="Name" name="name" value="untouched" autofocus />
    </Form>
    <Form request={request} action="/save">
      <Hidden fields={{ base: 7 }} />
      <DraftBase name="version" value={2} />
      <TextField label="Name" name="name" value="old" />
      <TextArea id="text" name="text" value="old" />
      <SelectField label="Kind" name="kind" value="a" options={options} />
      <Checkbox name="cleared" checked />
      <Disclosure summary="More">
        <Checkbox name="role" value="x'y" />
        <Checkbox name="role" value="z" checked />
      </Disclosure>
    </Form>
  </>
);

function refused(problem: Problem, entries: [string, string][]) {
  const refusal = { problem, entries, action: "/ui/save", formId: "second" };
  const html = refilled({ title: "", body }, refusal).body.text;
  return new Visited("", 200, new Headers(), Buffer.from(html));
}

test("each kind of control gets its input back as text, and hidden fields keep their current values", () => {
  const hostile = `"'><script>&amp;`;
  const typed = { version: "1", name: hostile, text: `\n</textarea>${hostile}\n`, kind: "b&c", role: "x'y" };
  const page = refused(new Problem("conflict", hostile), Object.entries({ base: "6", ...typed }));
  const kept = { "form-token": "token", "form-id": "second", "form-action": "/ui/save", base: "7" };
  expect(page.form("/ui/save").fields).toEqual(Object.entries({ ...kept, ...typed }));
  expect(Object.fromEntries(page.form("/ui/other").fields)).toMatchObject({ name: "untouched" });
  expect(page.text).toContain(hostile);
  expect(page.html).not.toContain("<script>");
});

test("a wrong field is made visible and gets the focus, and a message without its field goes above the form", () => {
  const { html } = refused(fieldProblem("role", "No such role."), []);
  expect(html).toMatch(/<details[^>]* open.*<\/label><p class="problem" id="role-problem">No such role\./s);
  expect([html.match(/autofocus/g)?.length, html.includes('id="problem"')]).toEqual([1, false]);
  expect(refused(fieldProblem("base", "Too old."), []).html).toMatch(/^<div id="problem".*Too old\./);
});
