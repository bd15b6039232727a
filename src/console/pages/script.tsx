/** @jsxImportSource #console */
/** The changes that this session has made, as a shell script. */
import { Empty, NoticeBox } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { Form } from "../components/form";
import { Commands } from "../components/values";
import { download } from "../headers";
import type { Action, Page } from "../page";
import { plural } from "../../base/text/format";

export const script: Page = {
  path: "/script",
  memory: "large",
  section: "script",
  permission: "user",
  async render(request) {
    const { query } = request;
    const clicks = await request.clicks();
    const title = "Command history";
    if (query.has("download"))
      return download("keelson-history.sh", clicks.script(), "text/x-shellscript; charset=utf-8");
    if (clicks.steps.length === 0 && clicks.warning === undefined) {
      const lead = (
        <p>
          Changes that you make in the console are listed here as commands, which you can reuse in a runbook
          or on another cluster.
        </p>
      );
      return { title, body: <Empty title="No changes in this session">{lead}</Empty> };
    }
    return {
      title,
      actions: (
        <>
          <Form request={request} action="/script/clear" class="bare">
            <Button>Clear history</Button>
          </Form>
          <LinkButton href="/ui/script?download" kind="primary" icon="download" download>
            Download
          </LinkButton>
        </>
      ),
      body: (
        <div class="stack">
          {clicks.warning !== undefined && <NoticeBox tone="warn" title={clicks.warning} />}
          <p class="muted">{`${plural(clicks.steps.length, "change")} in this session. Each entry is retained until you sign out or the member that handled it restarts.`}</p>
          <Commands title="" of={[{ tool: "bash", text: clicks.script() }]} />
        </div>
      ),
    };
  },
};

export const clearScript: Action = {
  path: "/script/clear",
  memory: "small",
  section: "script",
  permission: "user",
  personal: true,
  async run(request) {
    await request.clicks(true);
    return { kind: "done", to: "/ui/script" };
  },
};
