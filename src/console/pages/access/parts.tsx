/** @jsxImportSource #console */
/** Code shared by the user pages and the role pages. */
import { countOf } from "../../../base/text/format";
import { faultOfNewName, faultOfNewPassword } from "../../../service/auth/credential-rules";
import { Disclosure } from "../../components/boxes";
import { Button } from "../../components/button";
import { Hidden, QueryForm, TextField } from "../../components/form";
import { type Command, Commands } from "../../components/values";
import { Confirmed } from "../../components/confirmed";
import type { Form as PostedForm } from "../../form";
import type { Html } from "../../html";
import type { Notice } from "../../notices";
import type { Outcome, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { plainText } from "../../words";
import { ctl as ctlCommand } from "../keys/commands";

/** A list shows at most this many users or roles, and offers a filter. */
const rowsMax = 200;

/** Validation error messages, by field name. */
export type FieldMessages = Readonly<Record<string, string | undefined>>;

/**
 * The outcome of a successful action. `commands` has the shell command for each change that the action made. If any
 * command is undefined, none is shown.
 */
export function done(
  to: string,
  text: string,
  ...commands: readonly (string | undefined)[]
): Outcome & { kind: "done"; notice: Notice } {
  const notice = { tone: "ok", text: plainText(text) } as const;
  if (commands.includes(undefined)) return { kind: "done", to, notice };
  const command = commands.join("\n");
  return {
    kind: "done",
    to,
    command,
    notice: { ...notice, body: <Commands of={asCommands(command)} /> },
  };
}

/** A `keelson ctl` command with these last arguments. Undefined if one of them cannot be written in a shell. */
export function ctl(
  request: PageRequest,
  command: string,
  ...words: readonly (string | Uint8Array)[]
): string | undefined {
  return ctlCommand(
    request,
    command,
    ...words.map((word) => (typeof word === "string" ? Buffer.from(word) : word)),
  )?.text;
}

/** Wraps command lines for the `Commands` component. Skips undefined items. */
export function asCommands(...texts: readonly (string | undefined)[]): Command[] {
  return texts.filter((text) => text !== undefined).map((text) => ({ tool: "keelson", text }));
}

/** Shows the CLI equivalent of each Revoke button in a table. */
export function RevokeCommands({ of }: { readonly of: readonly (string | undefined)[] }): Html {
  const commands = asCommands(...of);
  if (commands.length === 0) return <></>;
  return (
    <Disclosure summary="Revoke from the command line">
      <Commands title="" of={commands} />
    </Disclosure>
  );
}

/** The shell variable that stands for a user's password in generated commands, so that they contain no secret. */
export function passwordVariable(user: string): string {
  return `"\${PASSWORD_${user.replace(/\W/g, "_")}:?}"`;
}

export const trails = {
  user: [{ text: "Users", href: "/ui/users" }],
  role: [{ text: "Roles", href: "/ui/roles" }],
};

export const userHref = (name: string): string => address("/ui/user", { name });
export const roleHref = (name: string): string => address("/ui/role", { name });

export function Names({
  of,
  href,
}: {
  readonly of: readonly string[];
  readonly href: (name: string) => string;
}): Html {
  const shownMax = 20;
  if (of.length === 0) return <span class="muted">None</span>;
  return (
    <span class="names">
      {of.slice(0, shownMax).map((name) => (
        <a href={href(name)}>{plainText(name)}</a>
      ))}
      {of.length > shownMax && <span class="muted">{`and ${countOf(of.length - shownMax)} more`}</span>}
    </span>
  );
}

/** The field for the name of a new user or role. */
export function NewName(props: {
  readonly form: PostedForm | undefined;
  readonly autofocus?: boolean;
}): Html {
  const { form, autofocus = false } = props;
  return <TextField label="Name" name="name" required autofocus={autofocus} value={form?.text("name")} />;
}

export function typedName(form: PostedForm | undefined): string {
  return form?.text("name")?.trim() ?? "";
}

export function nameProblem(
  name: string,
  taken: readonly { readonly name: string }[],
  hasPassword = false,
): string | undefined {
  return taken.some((one) => one.name === name)
    ? "This name is already in use."
    : faultOfNewName(name, hasPassword);
}

export function NewPassword({ label = "Password" }: { readonly label?: string }): Html {
  const input = { type: "password", autocomplete: "new-password" } as const;
  return (
    <>
      <TextField label={label} name="password" {...input} />
      <TextField label="Confirm password" name="repeated" {...input} />
    </>
  );
}

export function passwordProblems(form: PostedForm): FieldMessages {
  const password = form.text("password") ?? "";
  const fault = faultOfNewPassword(password);
  if (fault !== undefined) return { password: fault };
  return password === form.text("repeated") ? {} : { repeated: "The passwords do not match." };
}

/** The page that asks before a user or a role is deleted. */
export function deletionContent(
  request: PageRequest,
  kind: "user" | "role",
  name: string,
  effect: Html,
): PageContent {
  const verb = `Delete ${plainText(name)}`;
  return {
    title: verb,
    trail: trails[kind],
    body: (
      <Confirmed
        request={request}
        action={`/${kind}/delete`}
        verb={verb}
        back={address(`/ui/${kind}`, { name })}
        danger
        commands={asCommands(ctl(request, `${kind} delete`, name))}
      >
        <Hidden fields={{ name }} />
        {effect}
      </Confirmed>
    ),
  };
}

/** Filters users or roles by the URL's `find` parameter. Also returns a search form if the list is long or filtered. */
export function filtered<Row extends { readonly name: string }>(
  { query }: PageRequest,
  path: string,
  all: readonly Row[],
) {
  const find = query.text("find") ?? "";
  const found = all.filter(({ name }) => name.toLowerCase().includes(find.toLowerCase()));
  const filter = (all.length > 20 || find !== "") && (
    <QueryForm action={path} class="inline" role="search">
      <TextField label="Name contains" name="find" type="search" value={find} />
      <Button>Filter</Button>
      {found.length > rowsMax && (
        <p class="muted">{`Showing the first ${rowsMax} of ${countOf(found.length)}.`}</p>
      )}
    </QueryForm>
  );
  return { rows: found.slice(0, rowsMax), filter };
}
