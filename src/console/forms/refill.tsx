/** @jsxImportSource #console */
/** Refills a rejected form with the submitted input and shows the error, so that individual pages do not have to. */
import { ProblemAdvice, ProblemBox, reasonOf } from "../advice";
import { escapeText, Html } from "../html";
import type { PageContent } from "../page";
import { FieldProblem, type Refusal } from "../refusal";

type Element = HTMLRewriterTypes.Element;

const controls = ["input:not([type=hidden])", "textarea", "select"];

export function refilled(content: PageContent, refusal: Refusal): PageContent {
  const { problem } = refusal;
  const messages = new Map(problem instanceof FieldProblem ? Object.entries(problem.fields) : []);
  const form = `form[method=post][action=${JSON.stringify(refusal.action)}]`;
  const layout = layoutOf(content.body, form, messages);
  const rewriter = new HTMLRewriter();
  restoreInput(rewriter, form, refusal);
  markFields(rewriter, form, messages, <ProblemAdvice of={problem} />);
  let position = 0;
  rewriter.on("details", {
    element: (details) => void (layout.opened.has(position++) && details.setAttribute("open", "")),
  });
  const isAtFields = messages.size > 0 && layout.wrongFields.size === messages.size;
  const box = !isAtFields && (
    <div id="problem" class="refusal" tabindex="-1" autofocus>
      <ProblemBox of={problem} posted />
    </div>
  );
  if (box !== false && layout.hasOutcome) {
    rewriter.on(`${form} .form-outcome`, {
      element: (outcome) => void outcome.setInnerContent(box.text, { html: true }),
    });
  }
  const body = (
    <>
      {!layout.hasOutcome && box}
      {new Html(rewriter.transform(content.body.text))}
    </>
  );
  return { ...content, body, status: problem.status };
}

/** A first pass over the page, because the streaming rewriter cannot look ahead. */
function layoutOf({ text }: Html, form: string, messages: ReadonlyMap<string, string>) {
  const layout = {
    hasForm: false,
    hasOutcome: false,
    wrongFields: new Set<string>(),
    /** The indexes of the `<details>` elements that contain the form or an invalid field. */
    opened: new Set<number>(),
  };
  const enclosing: number[] = [];
  const open = () => enclosing.forEach((one) => layout.opened.add(one));
  let position = 0;
  new HTMLRewriter()
    .on("details", {
      element(details) {
        enclosing.push(position++);
        details.onEndTag(() => void enclosing.pop());
      },
    })
    .on(form, {
      element() {
        if (!layout.hasForm) open();
        layout.hasForm = true;
      },
    })
    .on(`${form} .form-outcome`, { element: () => void (layout.hasOutcome = true) })
    .on(controlsOf(form), {
      element(control) {
        if (!messages.has(nameOf(control))) return;
        layout.wrongFields.add(nameOf(control));
        open();
      },
    })
    .transform(text);
  return layout;
}

/** Restores the submitted values. Hidden fields other than `DraftBase` are skipped: they describe the current page. */
function restoreInput(rewriter: HTMLRewriter, form: string, { entries, formId }: Refusal): void {
  // The rewriter reads and writes attributes as they are in the markup, so the values must be escaped.
  const posted = Map.groupBy(entries, ([name]) => name);
  const valuesOf = (control: Element) => posted.get(nameOf(control))?.map(([, value]) => escapeText(value));
  const next = (control: Element) => {
    const value = posted.get(nameOf(control))?.shift()?.[1];
    return value && escapeText(value);
  };
  let selected: string | undefined;
  rewriter
    .on(`${form} input`, {
      element(input) {
        const type = input.getAttribute("type");
        if (nameOf(input) === "form-id") input.setAttribute("value", formId);
        if ((type === "hidden" && !input.hasAttribute("data-draft")) || type === "file") return;
        if (type === "checkbox" || type === "radio") {
          // Browsers do not submit unchecked checkboxes.
          const values = valuesOf(input) ?? (type === "checkbox" ? [] : undefined);
          if (values !== undefined) toggle(input, "checked", values.includes(input.getAttribute("value")!));
          return;
        }
        const value = next(input);
        if (value !== undefined) input.setAttribute("value", value);
      },
    })
    .on(`${form} textarea`, {
      element(area) {
        const value = next(area);
        // HTML parsers ignore a newline directly after the opening tag.
        if (value !== undefined) area.setInnerContent(`\n${value}`, { html: true });
      },
    })
    .on(`${form} select`, { element: (select) => void (selected = next(select)) })
    .on(`${form} option`, {
      element(option) {
        if (selected !== undefined) toggle(option, "selected", option.getAttribute("value") === selected);
      },
    })
    .on("[autofocus]", { element: (element) => void element.removeAttribute("autofocus") });
}

/** Inserts each message after the first control with the matching name, and focuses the first invalid control. */
function markFields(
  rewriter: HTMLRewriter,
  form: string,
  messages: ReadonlyMap<string, string>,
  advice: Html,
): void {
  const unmarked = new Map(messages);
  /** Set inside a wrapper such as a check box's label. The message then goes after the wrapper. */
  let frame: { after?: string } | undefined;
  rewriter
    .on(`${form} label.checkbox, ${form} .numbered`, {
      element(element) {
        const own: { after?: string } = (frame = {});
        element.onEndTag((end) => {
          frame = undefined;
          if (own.after !== undefined) end.after(own.after, { html: true });
        });
      },
    })
    .on(controlsOf(form), {
      element(control) {
        const name = nameOf(control);
        const message = unmarked.get(name);
        if (message === undefined) return;
        if (unmarked.size === messages.size) control.setAttribute("autofocus", "");
        unmarked.delete(name);
        const id = `${name}-problem`;
        control.setAttribute("aria-invalid", "true").setAttribute("aria-describedby", id);
        const { text } = (
          <p class="problem" id={id}>
            {reasonOf({ message })}
            {advice.text !== "" && [/[.!?]$/.test(message) ? " " : ". ", advice]}
          </p>
        );
        if (frame === undefined) control.after(text, { html: true });
        else frame.after = text;
      },
    });
}

function controlsOf(form: string): string {
  return controls.map((control) => `${form} ${control}`).join(", ");
}

function nameOf(control: Element): string {
  return control.getAttribute("name") ?? "";
}

function toggle(element: Element, attribute: string, isOn: boolean): void {
  if (isOn) element.setAttribute(attribute, "");
  else element.removeAttribute(attribute);
}
