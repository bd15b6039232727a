/** @jsxImportSource #console */
/** The permission tester: may this user read or write these keys, and by which role? */
import { create } from "@bufbuild/protobuf";
import { AuthUserGetRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import type { Keys } from "../../../service/auth/permission-scope";
import type { KeyAccess } from "../../../service/auth/rights";
import { Empty, NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { QueryForm, SelectField } from "../../components/form";
import { Commands } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageRequest } from "../../page";
import { plainText } from "../../words";
import { asCommands, ctl } from "./parts";
import { accesses, GrantsTable, keysArguments, KeysFields, keysOf, keysText } from "./permissions";
import { argumentOf } from "../keys/commands";
import { accountTitle, trail } from "./users";

export const tester: Page = {
  path: "/users/test",
  memory: "small",
  section: "users",
  // Users without the role root may only ask about themselves.
  permission: "user",
  async render(request) {
    const { query, services, call, may } = request;
    const title = "Test a permission";
    const names = may.root ? services.rights.users(call).map(({ name }) => name) : [call.caller.user];
    if (names.length === 0) {
      const add = <LinkButton href="/ui/users/add">Add user</LinkButton>;
      return { title, trail, body: <Empty title="No users yet.">{add}</Empty> };
    }
    const user = query.text("user") ?? names[0]!;
    const access = query.text("access") === "write" ? "write" : "read";
    const { keys, problems }: ReturnType<typeof keysOf> = query.has("key") ? keysOf(query) : { problems: {} };
    const isKnown = services.rights.user(user, call) !== undefined;
    return {
      title,
      trail: may.root ? trail : [{ text: accountTitle, href: "/ui/account" }],
      body: (
        <div class="stack">
          <QueryForm action="/users/test" class="inline fields">
            <SelectField
              label="User"
              problem={isKnown ? undefined : `User "${plainText(user)}" not found.`}
              name="user"
              value={user}
              options={names.map((value) => ({ value, text: plainText(value) }))}
            />
            <SelectField label="Access" name="access" value={access} options={accesses.slice(0, 2)} />
            <KeysFields given={query} problems={problems} scope="key" />
            <Button kind="primary">Test</Button>
          </QueryForm>
          {keys !== undefined && isKnown && (await answerOf(request, user, access, keys))}
        </div>
      ),
    };
  },
};

async function answerOf(request: PageRequest, name: string, access: KeyAccess, keys: Keys): Promise<Html> {
  const { services, call, needsUser } = request;
  // UserGet also waits until this member has applied all earlier auth changes.
  const { roles } = await services.auth.userGet(create(AuthUserGetRequestSchema, { name }), call);
  const { isPermitted, roles: by, grants } = services.rights.test(name, access, keys, call);
  const answer = isPermitted
    ? `Yes, granted by ${by.length === 1 ? "role" : "roles"} ${by.join(", ")}.`
    : "No.";
  const shown = grants.length > 0 ? grants : services.rights.grants(name, call);
  const { flag, bounds } = keysArguments(keys);
  const as = argumentOf(Buffer.from(name));
  const command = as && ctl(request, `auth can-i --as=${as}${flag}`, access, ...bounds);
  return (
    <div>
      <NoticeBox
        tone={isPermitted ? "ok" : "bad"}
        role="status"
        title={plainText(`Can ${name} ${access} ${keysText(keys)}? ${answer}`)}
      >
        {!isPermitted && (
          <p>
            {grants.length > 0
              ? "The permissions below cover only some of these keys. A request requires access to all of them."
              : "No role grants this access. All of the user's permissions are listed below."}
          </p>
        )}
        {!needsUser && <p>Authentication is disabled, so permissions are not enforced yet.</p>}
      </NoticeBox>
      {!roles.includes("root") && <GrantsTable grants={shown} />}
      <div class="decide">
        <Commands of={asCommands(command)} />
      </div>
    </div>
  );
}
