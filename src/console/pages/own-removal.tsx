/** @jsxImportSource #console */
/** The removal of the member that serves the console. */
import type { ClusterView } from "../../service/status/cluster-status";
import { NoticeBox } from "../components/boxes";
import { OtherConsoles } from "../components/other-consoles";
import type { Child, Html } from "../html";
import type { PageContent, PageRequest } from "../page";
import { nameOfId } from "../words";

/** How long a confirmed removal request waits for the leader of a managed cluster to remove this member. */
export const removalWaitMs = 15_000;

export function OwnConsoleNotice(properties: Parameters<typeof OtherConsoles>[0]): Html {
  return (
    <NoticeBox tone="warn" title="This page is served by the member being removed">
      <p>
        To follow the change to the end, open this page on <OtherConsoles {...properties} />.
      </p>
    </NoticeBox>
  );
}

/**
 * The final page that the removed member serves. `view` predates the removal, and `tasks` lists the remaining work.
 */
export function removedContent(
  request: PageRequest,
  view: ClusterView,
  result: string,
  tasks?: Child,
): PageContent {
  return {
    title: `${nameOfId(view, view.self)} was removed`,
    body: (
      <div class="stack narrow-page">
        <NoticeBox tone="ok" title={result} role="status">
          <p>
            This member no longer serves the console. Continue on{" "}
            <OtherConsoles request={request} view={view} path="/ui/members" />.
          </p>
        </NoticeBox>
        {tasks}
      </div>
    ),
  };
}
