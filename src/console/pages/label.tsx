/** @jsxImportSource #console */
/** The form for the name and color of the cluster. */
import { faultOfLabelName, labelColors } from "../../base/domain/cluster-label";
import { Problem } from "../../api/http/problem";
import { Button } from "../components/button";
import { Form, TextField } from "../components/form";
import { commandAction, FormCommand } from "../components/form-command";
import type { Command } from "../components/values";
import { succeeded } from "../outcome";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../page";
import { fieldProblem } from "../refusal";
import { keelson } from "./keys/commands";

const route = { path: "/label", section: "overview", permission: "root", memory: "small" } as const;

interface Entered {
  readonly name: string;
  readonly color: (typeof labelColors)[number];
}

function enteredIn({ form }: PostRequest): Entered {
  const color = labelColors.find((one) => one === form.text("color"));
  if (color === undefined)
    throw new Problem("bad-parameter", `The color must be one of ${labelColors.join(", ")}.`);
  return { name: form.text("name")?.trim() ?? "", color };
}

function setCommand(request: PageRequest, { name, color }: Entered): Command {
  return keelson(request, `label set --color ${color}`, name || "NAME");
}

function content(request: PageRequest, entered?: Entered): PageContent {
  const { label, clusterId } = request.services.status.view(request.call);
  const shown = entered ?? label ?? { name: "", color: labelColors[0] };
  return {
    title: "Cluster name and color",
    trail: [{ text: "Overview", href: "/ui/" }],
    body: (
      <div class="stack narrow-page">
        <p class="muted">
          The name and color identify cluster <code>{clusterId}</code> in the header, in browser tabs and on
          the sign-in page. A restore never copies them from a backup or snapshot.
        </p>
        <Form request={request} action="/label" id="label" inPlace>
          <TextField label="Name" name="name" value={shown.name} placeholder="production" required />
          <fieldset class="choices">
            <legend>Color</legend>
            <div class="row">
              {labelColors.map((color) => (
                <label class="checkbox">
                  <input type="radio" name="color" value={color} checked={color === shown.color} />
                  <span class="cluster-name" data-color={color}>
                    {color}
                  </span>
                </label>
              ))}
            </div>
          </fieldset>
          <div class="actions">
            <Button kind="primary">Save label</Button>
            {label !== undefined && <Button form="remove-label">Remove label</Button>}
          </div>
        </Form>
        <FormCommand form="label" action="/label" of={[setCommand(request, shown)]} />
        {label !== undefined && <Form request={request} action="/label/remove" id="remove-label" />}
      </div>
    ),
  };
}

export const labelPage: Page = { ...route, render: (request) => content(request) };

export const labelActions: readonly Action[] = [
  commandAction(route, (request) => content(request, enteredIn(request))),
  {
    ...route,
    async run(request) {
      const entered = enteredIn(request);
      const fault = faultOfLabelName(entered.name);
      if (fault !== undefined) throw fieldProblem("name", `The name ${fault}.`);
      const { name, color } = await request.services.label.set(entered.name, entered.color, request.call);
      return succeeded("/ui/label", `Label set to ${name} (${color})`, setCommand(request, entered));
    },
  },
  {
    ...route,
    path: "/label/remove",
    memory: "small",
    async run(request) {
      await request.services.label.remove(request.call);
      return succeeded("/ui/label", "Label removed", keelson(request, "label remove"));
    },
  },
];
