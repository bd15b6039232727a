/** Determines the current step of a secret rotation, and what blocks the next step. */
import { type Condition, failed, notChecked, verified, warning } from "../../../base/domain/condition";
import { clientFindings, type ClientFindings } from "./clients";
import type { SecretReport } from "./report";

export const rotationName = "secret-rotation";

/** The content of the secret file in each step. */
const files = [
  "only the old secret",
  "the old secret first and the new one second",
  "the new secret first and the old one second",
  "only the new secret",
];
const reissue = "Run keelson credentials with the new secret first";

interface Answer {
  readonly name: string;
  readonly response: SecretReport | undefined;
}
type Known = SecretReport & { readonly name: string };

const namesOf = (members: readonly { readonly name: string }[]): string =>
  members
    .map(({ name }) => name)
    .sort()
    .join(", ");
const linesOf = ({ secrets }: Known): string => [...new Set(secrets)].join();
const accepts = (one: Known, other: Known): boolean => one.secrets.includes(other.secrets[0]!);

/** An orderly rotation is only a warning, so it affects neither the verdict nor the restarts that it needs. */
export function judgeRotation(answers: readonly Answer[]): Condition {
  const known = answers.flatMap(({ name, response }) => (response ? { name, ...response } : []));
  const silent = namesOf(answers.filter(({ response }) => response === undefined));
  const absent = silent ? [`No report from ${silent}: unreachable or wrong secret.`] : [];
  const secrets = new Set(known.flatMap((member) => member.secrets));
  if (secrets.size === 1 && silent === "")
    return verified(rotationName, "All members accept only one cluster secret.");
  if (secrets.size < 2)
    return notChecked(rotationName, ["The cluster secrets cannot be compared.", ...absent].join(" "));
  // This member can reach both groups, so the other health checks would miss that they cannot reach each other.
  const cut = known.filter((one) => known.some((other) => !accepts(one, other) || !accepts(other, one)));
  if (cut.length > 0)
    return failed(
      rotationName,
      `Secret rotation: a step was skipped, so these members cannot all connect to each other: ${namesOf(cut)}.`,
    );
  const orders = known
    .map(({ order }) => order)
    .filter((order) => [...secrets].every((id) => order.includes(id)));
  if (new Set(orders.map(String)).size !== 1) return unknownStep(known, secrets.size, absent);

  const [old, next] = orders[0] as [string, string];
  const stepOf = (member: Known): number =>
    [old, `${old},${next}`, `${next},${old}`, next].indexOf(linesOf(member));
  const step = Math.max(...known.map(stepOf));
  const behind = namesOf(known.filter((member) => stepOf(member) < step));
  const waits = [...(behind ? [`Waiting for: ${behind}.`] : []), ...absent];
  const stage = waits.length > 0 ? "is in progress" : "is complete on all members";
  const memberFixes = [
    ...(silent ? [`Start ${silent}, and check the secret file there.`] : []),
    ...(behind ? [`Restart ${behind} with ${files[step]}, one member at a time.`] : []),
  ];
  // Clients can switch only when all members accept the new secret.
  const concernsClients = known.some(({ clients }) => clients) && (step > 1 || waits.length === 0);
  const guide = (isRoot: boolean) => {
    const clients = concernsClients ? clientFindings(known, next, isRoot) : undefined;
    const [facts, fixes] = adviceOf(step, waits.length === 0, clients);
    return {
      text: [`Secret rotation: step ${step} of 3 ${stage}.`, ...waits, ...facts].join(" "),
      remedy: [...fixes, ...memberFixes].join(" "),
    };
  };
  const { text, remedy } = guide(false);
  return { ...warning(rotationName, text, remedy), forRoot: guide(true) };
}

function adviceOf(
  step: number,
  isComplete: boolean,
  clients: ClientFindings | undefined,
): [facts: string[], fixes: string[]] {
  const proceed = `restart the members one at a time with ${files[step + 1]}.`;
  if (clients === undefined)
    return isComplete ? [[`Ready for step ${step + 1}.`], [`Next, ${proceed}`]] : [[], []];
  const { withOldSecret, rejecting, others } = clients;
  const obstacles = [
    ...(withOldSecret ? [`Certificates of the old secret are in use: ${withOldSecret}.`] : []),
    ...(rejecting ? [`The new CA was recently rejected by: ${rejecting}.`] : []),
  ];
  const unseen = "A member knows only the clients that it has seen in the last hour and since its restart.";
  // Whether clients trust the new CA is unknown until a member uses it, so step 1 is never reported as ready.
  if (step === 1) {
    const facts = [
      ...(withOldSecret ? obstacles : ["No certificate of the old secret is known to be in use."]),
      ...(others ? [`Other clients that need the new CA: ${others}.`] : []),
      "Members cannot see which CAs a client trusts, or whether it was restarted.",
      unseen,
    ];
    const fix = `${reissue}, and restart every client with those files: a reconnect does not reload ca.crt.`;
    return [facts, [fix, `Then ${proceed}`]];
  }
  if (obstacles.length > 0)
    return [obstacles, [`${reissue}, and restart these clients with those files before you continue.`]];
  if (!isComplete) return [[], []];
  return [
    ["The members and the connected clients are ready for step 3.", unseen],
    [`If all other clients have the new files too, ${proceed}`],
  ];
}

function unknownStep(known: readonly Known[], secrets: number, absent: readonly string[]): Condition {
  const groups = [...Map.groupBy(known, linesOf).values()].map(namesOf).sort();
  const [cause, remedy] =
    secrets > 2
      ? [`the members have ${secrets} different secrets`, "Use the same old and new secret on all members."]
      : [
          "the members have no record of which secret is newer",
          "Check --cluster-secret-file: step 1 lists the old secret first, and step 2 lists the new secret first.",
        ];
  const difference = groups.length > 1 ? [`Their files differ: ${groups.join(" vs. ")}.`] : [];
  const text = [`Secret rotation: the step is unknown, because ${cause}.`, ...difference, ...absent];
  return warning(rotationName, text.join(" "), remedy);
}
