import { expect, test } from "bun:test";
import { judgeRotation } from "./judge";
import { learnedOrder, orderAfter } from "./order";
import type { SecretReport, SeenClient } from "./report";

/** Each letter is a secret: O is the old one, and N the new one. */
const idsOf = (letters: string): string[] => Array.from(letters, (letter) => `id-${letter}`);
const reportOf = (secrets: string, order: string, uptimeMs = 0): SecretReport => ({
  secrets: idsOf(secrets),
  order: idsOf(order),
  uptimeMs,
});

/** `files` has a word for each member, or "-" if it does not answer. */
function judge(files: string, clients?: SeenClient[][], order = "ON") {
  return judgeRotation(
    files.split(" ").map((file, at) => ({
      name: `m${at + 1}`,
      response:
        file === "-"
          ? undefined
          : { ...reportOf(file, order), ...(clients && { clients: clients[at] ?? [] }) },
    })),
  );
}

const web: SeenClient = {
  kind: "certificate",
  user: "web",
  address: "10.0.0.7",
  secret: 1,
  isConnected: true,
  ageMs: 9,
};

test.each([
  ["ON O O", "step 1 of 3 is in progress. Waiting for: m2, m3."],
  ["ON ON -", "step 1 of 3 is in progress. No report from m3"],
  ["ON ON ON", "Ready for step 2."],
  ["NO NO ON", "step 2 of 3 is in progress. Waiting for: m3."],
  ["NO NO NO", "Ready for step 3."],
  ["N NO N", "step 3 of 3 is in progress. Waiting for: m2."],
  ["ON OX ON", "3 different secrets. Their files differ: m1, m3 vs. m2."],
])("the files %s give a warning that shows no id: %s", (files, text) => {
  const condition = judge(files);
  expect(condition.text).toContain(text);
  expect(condition.advisory).toBe(true);
  expect(/ready/i.test(condition.text)).toBe(text.includes("Ready"));
  expect(JSON.stringify(condition)).not.toMatch(/id-|undefined/);
});

test.each(["NO ON O", "N NO ON", "NO ON OX"])(
  "the files %s separate two members, which is a failure",
  (files) => {
    const { state, advisory, text } = judge(files);
    expect([state, advisory]).toEqual(["failed", undefined]);
    expect(text).toContain("connect to each other: m1, m3.");
  },
);

test("neither the end of a rotation nor its step is reported without evidence", () => {
  expect([judge("N N N").state, judge("N N -").state]).toEqual(["verified", "not-checked"]);
  expect(judge("NO NO", undefined, "").text).toContain("the step is unknown");
});

test("a new certificate does not make a client ready for step 2, because it may still have the old CA", () => {
  const { text } = judge("ON ON", [[web]]).forRoot!;
  expect(text).toContain("need the new CA: web at 10.0.0.7");
  expect(text).not.toMatch(/ready/i);
});

test("only root sees names and addresses", () => {
  const { forRoot, ...open } = judge("NO NO", [[web]]);
  expect(forRoot!.text).toContain("in use: web at 10.0.0.7.");
  expect(JSON.stringify(open)).not.toMatch(/web|10\.0/);
});

test("an old certificate holds up step 3 until its client has returned with a new one", () => {
  const isReady = (...clients: SeenClient[]) =>
    judge(
      "NO NO",
      clients.map((one) => [one]),
    ).text.includes("ready");
  const gone = { ...web, isConnected: false };
  const renewed = { ...web, secret: 0, ageMs: 1 };
  expect(isReady(gone)).toBe(false);
  expect(isReady(web, renewed)).toBe(false);
  expect(isReady(gone, { ...renewed, address: "10.0.0.8" })).toBe(false);
  expect(isReady(gone, { ...renewed, ageMs: 20 })).toBe(false);
  expect(isReady({ ...web, kind: "rejecting", secret: -1 })).toBe(false);
  expect(isReady(gone, renewed)).toBe(true);
});

test.each([
  ["O ON NO", "ON"],
  ["O ON NO N NO", "ON"],
  ["O ON NO N NX", "NX"],
  ["O ON O OX", "OX"],
  ["ON NO", ""],
])("after starts with %s, the order is %j", (files, order) => {
  expect(files.split(" ").map(idsOf).reduce(orderAfter, [])).toEqual(idsOf(order));
});

test("a member without a record learns the order, but does not mistake step 3 for step 1", () => {
  expect(learnedOrder(reportOf("NO", ""), [reportOf("N", "ON", 9)])).toEqual(idsOf("ON"));
  expect(learnedOrder(reportOf("ON", ""), [reportOf("O", "O", 9)])).toEqual(idsOf("ON"));
  expect(learnedOrder(reportOf("NO", "", 9), [reportOf("N", "N")])).toEqual([]);
});
