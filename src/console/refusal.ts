/** Rejected form submissions. The browser returns to the form, with the input and the error (`forms/refill.tsx`). */
import { Problem, problemOf } from "../api/http/problem";
import { StoreError } from "../base/errors";

/** The names that password fields may have. Their values are neither kept nor sent back. */
export const secretFields: ReadonlySet<string> = new Set(["password", "repeated", "token", "identity"]);

export interface Refusal {
  readonly problem: Problem;
  /** The form's `action` attribute, even if a button's `formaction` was used. */
  readonly action: string;
  /** The posted fields, without secrets and files. */
  readonly entries: readonly (readonly [name: string, value: string])[];
  /** The id of the form when it is shown again. */
  readonly formId: string;
}

/** Input that the user must correct. */
export class FieldProblem extends Problem {
  /** `fields` maps the name of each invalid field to its message. `refused` is the underlying error, if any. */
  constructor(
    readonly fields: Readonly<Record<string, string>>,
    readonly refused?: Problem,
  ) {
    super(refused?.kind ?? "unprocessable", Object.values(fields).join(" "), refused?.details);
  }
}

export function fieldProblem(name: string, message: string): Problem {
  return new FieldProblem({ [name]: message });
}

/** Throws if any of these fields has a message. */
export function checkFields(messages: Readonly<Record<string, string | undefined>>): void {
  const wrong = Object.entries(messages).filter((entry): entry is [string, string] => entry[1] !== undefined);
  if (wrong.length > 0) throw new FieldProblem(Object.fromEntries(wrong));
}

/** Runs `work` and reports its input errors on the field `name`. Outages and permission errors are rethrown as is. */
export async function atField<Result>(name: string, work: () => Result | Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    const problem = error instanceof StoreError ? problemOf(error) : error;
    if (!(problem instanceof Problem) || problem instanceof FieldProblem) throw error;
    const isAboutInput = problem.definite && problem.status < 500 && ![401, 403].includes(problem.status);
    throw isAboutInput ? new FieldProblem({ [name]: problem.message }, problem) : error;
  }
}

/** The member cannot tell whether the form was already submitted, so the user must check and resubmit it. */
export class UnknownForm extends Problem {
  constructor() {
    super("conflict", "The member that showed this form has restarted or is unreachable.", {
      fix: "If you had already submitted the form, check whether that change was applied. Otherwise submit it again.",
    });
  }
}

export class EndedSession extends Problem {
  constructor() {
    super("conflict", "Your change was not saved, because your session had ended.", {
      fix: "Check the form, and submit it again.",
    });
  }
}
