/** Operations of managed mode: its state, its members, the intended size, pause and resume. */
import { type Static, Type } from "@sinclair/typebox";
import { rulesOf } from "../../api/methods";
import { majorityOf } from "../../base/domain/majority";
import { Cluster } from "../../proto/gen/etcd/rpc_pb";
import type { ChangePlan } from "../../service/managed/change-plan";
import type { Losses } from "../../service/managed/managed";
import { clusterSizeMax, managedSummaryOf, placeStates } from "../../service/managed/state";
import { json } from "../../api/http/answer";
import { jsonAnswer, operation } from "../operation";
import { flag } from "../parameters";
import * as field from "../fields";
import { HexId, named, oneOf, orNull, Time } from "../schemas";
import { memberNameParameter } from "./member-parameter";

const summaryProperties = {
  size: orNull(Type.Integer(), "The intended number of voting members. Null unless the cluster is managed."),
  voters: Type.Integer(),
  adding: field.optionalInteger("Number of members that were added by name and are not voting members yet."),
  paused: Type.Boolean(),
  shrinking: field.boolean("True until the removal of all surplus members is committed."),
  waiting: Type.Array(
    named("ManagedWait", {
      reason: field.text("A code such as back-off, missing-members or no-quorum."),
      message: field.text("The cause and the suggested action."),
      member: field.optionalText("Name of the waiting member."),
    }),
  ),
};
export const ManagedSummaryShape = named("ManagedSummary", summaryProperties);

const ManagedShape = named("ManagedState", {
  clusterId: HexId,
  managed: Type.Boolean(),
  stale: field.boolean("True if the state may be out of date because it could not be confirmed by a quorum."),
  ...summaryProperties,
  warnings: field.optionalTexts("Settings that should be corrected."),
  members: Type.Array(
    named("ManagedMember", {
      name: Type.String(),
      state: oneOf(placeStates),
      clientUrls: Type.Array(Type.String()),
    }),
    { description: "Sorted by name. Scaling down removes members from the end of this list." },
  ),
  expected: field.optionalList(
    "Members that were added by name and are not voting members yet.",
    named("ExpectedMember", { name: Type.String(), replaces: Type.Optional(Type.String()) }),
  ),
  excluded: field.optionalTexts("Members that were removed by name and cannot rejoin."),
  steps: Type.Array(
    named("ManagedStep", {
      sequence: Type.Integer(),
      kind: field.text("A code such as repair-started or promoted."),
      time: Time,
      member: Type.Optional(Type.String()),
      memberId: Type.Optional(HexId),
      summary: Type.String(),
      reason: Type.String(),
    }),
    { description: "Up to 50 recent automatic actions, newest first." },
  ),
});
export type ManagedJson = Static<typeof ManagedShape>;

const Down = field.texts("Voting members that stay, but are unreachable.");

const ScaleShape = named("ScalePlan", {
  dryRun: Type.Boolean(),
  size: Type.Integer(),
  previousSize: Type.Integer(),
  removes: field.texts("The names of the members to be removed."),
  down: Type.Optional(Down),
  adds: field.integer("Number of members that must still be started."),
  paused: field.boolean("If true, no member is removed or added until managed mode resumes."),
  warnings: Type.Array(Type.String()),
  start: Type.Optional(
    named("NewMembers", {
      instructions: field.texts("Where to run the commands, and what they require."),
      commands: field.texts("Shell commands that start the missing members."),
    }),
  ),
});
export type ScaleJson = Static<typeof ScaleShape>;

const TaskShape = named("MachineTask", {
  text: Type.String(),
  command: field.optionalText("A shell command."),
  machines: field.optionalTexts("Where to run it, by member name."),
});

const ChangeShape = named("MemberChangePlan", {
  dryRun: Type.Boolean(),
  size: field.integer("The intended size when the change is complete."),
  previousSize: Type.Integer(),
  voters: field.integer("Number of voting members after the change."),
  quorum: field.integer("Number of those that a write requires."),
  down: Down,
  paused: ScaleShape.properties.paused,
  warnings: Type.Array(Type.String()),
  start: Type.Array(TaskShape, { description: "How to start the new member. Empty once it has joined." }),
  finish: Type.Array(TaskShape, {
    description: "What to do when the change is complete. Empty until the new member has joined.",
  }),
});
export type ChangeJson = Static<typeof ChangeShape>;

function changeAnswer(plan: ChangePlan & Losses, dryRun: boolean) {
  const { size, previousSize, voters, down, isPaused: paused, start, finish } = plan;
  const warnings = [...plan.warnings, ...plan.losses];
  const quorum = majorityOf(voters);
  return json(200, { dryRun, size, previousSize, voters, quorum, down, paused, warnings, start, finish });
}

const PauseShape = named("ManagedPause", { paused: Type.Boolean() });
const rules = rulesOf(Cluster.method.memberRemove);

const previewFlag = flag("Check and preview the change without making it.");
const memberChange = {
  path: "/managed/members/{name}",
  rules,
  write: "local",
  pathParameters: {
    name: memberNameParameter("Member name: the machine's host name without its domain.", "db-4"),
  },
  answers: {
    200: jsonAnswer(
      "The request is committed, unless dryRun is set. Repeating it changes nothing.",
      ChangeShape,
    ),
  },
  problems: ["bad-parameter", "conflict"],
} as const;

function pauseOperation(verb: "pause" | "resume", summary: string, description: string) {
  const paused = verb === "pause";
  return operation({
    id: `${verb}Managed`,
    method: "POST",
    path: `/managed/${verb}`,
    memory: "small",
    summary,
    description,
    rules,
    write: "local",
    answers: { 200: jsonAnswer("The change is committed.", PauseShape) },
    problems: ["conflict"],
    examples: [{ summary, target: `/managed/${verb}` }],
    async handle(_request, { managed }) {
      await managed.setPaused(paused);
      return json(200, { paused });
    },
  });
}

export const managedOperations = [
  operation({
    id: "getManaged",
    method: "GET",
    path: "/managed",
    memory: "medium",
    summary: "Get managed mode status",
    description:
      "Returns the intended size, pending actions with their reasons, and recent automatic actions.",
    rules: { permission: "user", learner: "serve" },
    answers: {
      200: jsonAnswer(
        "The current state, or this member's last known state if there is no quorum.",
        ManagedShape,
      ),
    },
    examples: [{ summary: "Read the state", target: "/managed" }],
    async handle(_request, { managed }) {
      const state = await managed.read();
      return json(200, {
        clusterId: state.clusterId,
        managed: state.size !== undefined,
        stale: state.isStale,
        ...managedSummaryOf(state),
        ...(state.warnings.length > 0 && { warnings: state.warnings }),
        members: state.members,
        ...(state.expected.length > 0 && { expected: state.expected }),
        ...(state.excluded.length > 0 && { excluded: state.excluded }),
        steps: state.steps.map(({ atMs, ...step }) => ({ ...step, time: new Date(atMs).toISOString() })),
      });
    },
  }),
  operation({
    id: "scaleCluster",
    method: "PUT",
    path: "/managed/size",
    memory: "small",
    summary: "Set the intended size",
    description:
      "Members are removed or added asynchronously. Before you stop surplus members, wait until GET " +
      "/managed reports the new size and both `shrinking` and `stale` are false.",
    rules,
    write: "local",
    worksWithoutQuorum: { dryRunIn: "query" },
    query: {
      dryRun: flag(
        "Preview which members would be removed or how many would be added, without making changes.",
      ),
    },
    body: {
      kind: "json",
      schema: named("ClusterSize", { size: Type.Integer({ minimum: 1, maximum: clusterSizeMax }) }),
    },
    answers: { 200: jsonAnswer("The size is committed, unless dryRun is set.", ScaleShape) },
    problems: ["bad-parameter", "conflict"],
    examples: [
      { summary: "Preview five members", target: "/managed/size?dryRun=true", body: { size: 5 } },
      { summary: "Scale to three members", target: "/managed/size", body: { size: 3 } },
    ],
    async handle({ query: { dryRun = false }, body: { size } }, { managed }) {
      const { isPaused, losses, ...plan } = await (dryRun ? managed.plan(size) : managed.scale(size));
      const start = plan.adds > 0 && { start: managed.newMembers(size) };
      return json(200, {
        dryRun,
        ...plan,
        warnings: [...plan.warnings, ...losses],
        paused: isPaused,
        ...start,
      });
    },
  }),
  operation({
    ...memberChange,
    id: "addManagedMember",
    method: "PUT",
    memory: "small",
    summary: "Add or replace a member by name",
    description:
      "Reserves a place for the member, and returns how to start it. It has joined when GET /managed lists it as a voter.",
    query: {
      replaces: memberNameParameter(
        "The member to remove: immediately if it is unreachable, and otherwise after the new one is promoted.",
        "db-2",
      ),
      dryRun: previewFlag,
    },
    examples: [{ summary: "Add db-4", target: "/managed/members/db-4" }],
    async handle({ path: { name }, query: { replaces, dryRun = false } }, { managed }) {
      const change = { add: name, ...(replaces !== undefined && { remove: replaces }) };
      return changeAnswer(await managed.change(change, dryRun), dryRun);
    },
  }),
  operation({
    ...memberChange,
    id: "removeManagedMember",
    method: "DELETE",
    memory: "small",
    summary: "Remove a member by name",
    description:
      "Lowers the intended size, and keeps the member out until it is added again. Fails if the cluster would lose " +
      "quorum. Before you stop the member, wait until GET /managed reports that both `shrinking` and `stale` are false.",
    query: { dryRun: previewFlag },
    examples: [{ summary: "Remove db-4", target: "/managed/members/db-4" }],
    async handle({ path: { name }, query: { dryRun = false } }, { managed }) {
      return changeAnswer(await managed.change({ remove: name }, dryRun), dryRun);
    },
  }),
  pauseOperation(
    "pause",
    "Pause managed mode",
    "No new repair, addition, promotion or removal starts until managed mode is resumed.",
  ),
  pauseOperation(
    "resume",
    "Resume managed mode",
    "If the size was changed while managed mode was paused, the new size takes effect.",
  ),
];
