/** @jsxImportSource #console */
/** A numbered step on a page that guides the user through a procedure. */
import type { Child, Html } from "../html";
import { Icon } from "./icon";

export function Step({
  number,
  title,
  state = "now",
  children,
}: {
  readonly number: number;
  readonly title: string;
  readonly state?: "done" | "now" | "later";
  readonly children?: Child;
}): Html {
  return (
    <section class="job-step" data-state={state}>
      <span class="job-step-number" aria-hidden="true">
        {state === "done" ? <Icon name="check" /> : number}
      </span>
      <div class="stack">
        <h2>
          {title}
          {state === "done" && <span class="unseen">: done</span>}
        </h2>
        {children}
      </div>
    </section>
  );
}
