/** Operations on the name and color of the cluster. */
import { type Static, Type } from "@sinclair/typebox";
import { faultOfLabelName, labelColors, labelNameLengthMax } from "../../base/domain/cluster-label";
import { json } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, noContent, operation } from "../operation";
import * as field from "../fields";
import { named, oneOf } from "../schemas";

const Name = field.text(`The cluster name, 1 to ${labelNameLengthMax} characters long.`);
export const LabelShape = named("ClusterLabel", { name: Name, color: oneOf(labelColors) });
export type LabelJson = Static<typeof LabelShape>;

const change = { rules: { permission: "root", learner: "refuse" }, write: "local" } as const;

export const labelOperations = [
  operation({
    ...change,
    id: "setLabel",
    method: "PUT",
    path: "/label",
    memory: "small",
    summary: "Set the cluster name and color",
    description:
      "The console shows the name and color on every page, including the sign-in page. If the color is " +
      "omitted, the current color is kept; the default is blue. A restore never copies the label from a " +
      "backup or snapshot.",
    body: {
      kind: "json",
      schema: named("ClusterLabelRequest", { name: Name, color: Type.Optional(oneOf(labelColors)) }),
    },
    answers: { 200: jsonAnswer("The new label.", LabelShape) },
    problems: ["conflict"],
    examples: [
      { summary: "Label a cluster", target: "/label", body: { name: "production", color: "purple" } },
    ],
    async handle(request, { label }) {
      const { name, color } = request.body;
      const fault = faultOfLabelName(name);
      if (fault !== undefined) throw new Problem("bad-body", `"name" ${fault}.`);
      return json(200, await label.set(name, color, request.call()));
    },
  }),
  operation({
    id: "getLabel",
    method: "GET",
    path: "/label",
    memory: "small",
    summary: "Get the cluster name and color",
    rules: { permission: "user", learner: "refuse" },
    answers: { 200: jsonAnswer("The label.", LabelShape) },
    problems: ["not-found"],
    examples: [{ summary: "Get the label", target: "/label", after: ["setLabel"] }],
    async handle(request, { label }) {
      const found = await label.get(request.call());
      if (found !== undefined) return json(200, found);
      throw new Problem("not-found", "The cluster has no label.", { fix: "Set one with PUT /label." });
    },
  }),
  operation({
    ...change,
    id: "removeLabel",
    method: "DELETE",
    path: "/label",
    memory: "small",
    summary: "Remove the cluster name and color",
    answers: { 204: { description: "The label was removed, or none was set." } },
    examples: [{ summary: "Remove the label", target: "/label", status: 204 }],
    async handle(request, { label }) {
      await label.remove(request.call());
      return noContent;
    },
  }),
];
