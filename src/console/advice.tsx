/** @jsxImportSource #console */
/** Tells console users what failed and what to do. Replaces the default advice, which is written for REST clients. */
import { type Problem, type ProblemKind, problemKinds } from "../api/http/problem";
import { QuotaError, type RefusalName } from "../base/errors";
import { NoticeBox } from "./components/boxes";
import { Prose } from "./components/prose";
import type { Html } from "./html";
import { EndedSession, FieldProblem, UnknownForm } from "./refusal";

interface Advice {
  readonly text: string;
  /** The page that shows the cause. */
  readonly link?: readonly [text: string, href: string];
}

const overview = ["Go to Overview", "/ui/"] as const;
const members = ["View members", "/ui/members"] as const;
const correctInput = { text: "Correct the input and try again." };
const checkUrl = { text: "Check the URL, or select a page from the menu." };

const byKind: Partial<Record<ProblemKind, Advice>> = {
  "bad-request": correctInput,
  "bad-parameter": correctInput,
  "bad-body": correctInput,
  "bad-escape": checkUrl,
  "bad-base64": checkUrl,
  "not-found": { text: "It may have been deleted, or may have expired." },
  "not-implemented": checkUrl,
  "key-not-found": { text: "The key may have been deleted." },
  "lease-not-found": { text: "The lease may have expired.", link: ["View leases", "/ui/leases"] },
  "member-not-found": { text: "The member may have been removed.", link: members },
  "permission-denied": {
    text: problemKinds["permission-denied"].fix,
    link: ["View my permissions", "/ui/account"],
  },
  protected: {
    text: "Review the change again, and confirm the protected prefix.",
    link: ["View protected prefixes", "/ui/protected"],
  },
  "too-large": {
    text: "Use a smaller value or fewer keys. The request size is limited by --max-request-bytes.",
  },
  "unsupported-media-type": { text: "Reload the page and submit the form again." },
  "too-many-requests": { text: "Try again in a few seconds." },
  "quota-exceeded": {
    text: "Delete data, or ask an administrator to increase the quota.",
    link: ["View quotas", "/ui/space/quotas"],
  },
  unavailable: { text: "Try again, or use the console of another member.", link: overview },
  timeout: { text: "The cluster may have lost its quorum.", link: overview },
  "no-space": {
    text: "See the Overview page for recovery steps. Writes resume automatically when space is available.",
    link: overview,
  },
  corrupt: {
    text: "Either a member's data is inconsistent, or a migration has frozen the cluster. See the Overview page for the cause and the fix.",
    link: overview,
  },
};

const byRefusal: Partial<Record<RefusalName, Advice>> = {
  wouldRejoin: { text: "Remove the member by its name, or scale the cluster.", link: members },
  notManaged: { text: "To use managed mode, restart the members with --peers, one at a time." },
};

function adviceOf(problem: Problem): Advice {
  const { cause } = problem.details;
  const ofRefusal = cause?.refusal && byRefusal[cause.refusal];
  if (ofRefusal !== undefined) return ofRefusal;
  const advice = byKind[problem.kind] ?? { text: problemKinds[problem.kind].fix };
  const isRateLimit = cause instanceof QuotaError && cause.breach.retryAfterMs !== undefined;
  return { ...advice, text: problem.ownFix ?? (isRateLimit ? "Try again in a few seconds." : advice.text) };
}

/** The problem's message, without the prefix that etcd's clients match on. */
export function reasonOf({ message }: Pick<Problem, "message">): string {
  return message.replace(/^(?:etcdserver|keelson): (.)/, (_, first: string) => first.toUpperCase());
}

/** The advice for a problem. Empty for a validation error, whose message includes the fix. */
export function ProblemAdvice({ of }: { readonly of: Problem }): Html {
  if (of instanceof FieldProblem && of.refused === undefined) return <></>;
  const { text, link } = adviceOf(of);
  return (
    <>
      <Prose text={text} /> {link !== undefined && <a href={link[1]}>{link[0]}</a>}
    </>
  );
}

export function ProblemBox(props: {
  readonly of: Problem;
  /** Whether a form was submitted. */
  readonly posted: boolean;
}): Html {
  const { of: problem } = props;
  const namesEffect = problem instanceof UnknownForm || problem instanceof EndedSession;
  const effect = problem.definite
    ? "Nothing was changed."
    : "The change may have been applied. Check the current state before you retry.";
  return (
    <NoticeBox tone={problem.status >= 500 ? "bad" : "warn"} title={reasonOf(problem)} role="alert">
      <p>
        {props.posted && !namesEffect && `${effect} `}
        <ProblemAdvice of={problem} />
      </p>
    </NoticeBox>
  );
}
