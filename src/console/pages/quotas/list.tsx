/** @jsxImportSource #console */
/** The page with all quotas that the reader may see. */
import { toBinaryString } from "../../../base/bytes";
import { Button, LinkButton } from "../../components/button";
import { Field, QueryForm, TextInput } from "../../components/form";
import { Live } from "../../components/live";
import { CommandsSection } from "../../components/values";
import type { Page } from "../../page";
import { curl, keelson } from "../keys/commands";
import { quotaHref } from "./links";
import { listQuotas, QuotaTable } from "./tables";

const rowsMax = 100;

export const quotasPage: Page = {
  path: "/space/quotas",
  memory: "large",
  section: "space",
  permission: "user",
  live: true,
  async render(request) {
    const { query, origin } = request;
    const filter = query.text("filter") ?? "";
    const parts = { user: filter, prefix: toBinaryString(Buffer.from(filter)) };
    const list = await listQuotas(request);
    const quotas = list.quotas.filter(({ target }) => target.name.includes(parts[target.kind]));
    return {
      title: "Quotas",
      trail: [{ text: "Space", href: "/ui/space" }],
      actions: (
        <LinkButton href={quotaHref()} kind="primary">
          Set quota
        </LinkButton>
      ),
      body: (
        <>
          <QueryForm action="/space/quotas" class="inline quota-filter" role="search">
            <Field label="Prefix or user contains" for="filter">
              <TextInput id="filter" name="filter" type="search" value={filter} mono width={18} />
            </Field>
            <Button>Filter quotas</Button>
          </QueryForm>
          <Live id="quotas" as="div" still>
            <QuotaTable of={{ ...list, quotas }} rowsMax={rowsMax} empty="No quotas found." />
          </Live>
          <CommandsSection of={[keelson(request, "quota list"), curl(origin, "/quotas")]} />
        </>
      ),
    };
  },
};
