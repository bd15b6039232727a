/** @jsxImportSource #console */
/** The document around every page: navigation menu, status bar, notices, and the command palette. */
import type { ClusterView } from "../service/status/cluster-status";
import { assetPaths } from "./assets";
import { NoticeBox } from "./components/boxes";
import { LinkButton } from "./components/button";
import { ClusterName } from "./components/cluster-name";
import { Icon } from "./components/icon";
import { Live } from "./components/live";
import { OtherConsoles } from "./components/other-consoles";
import { State, verdictTone } from "./components/state";
import { ExactTime } from "./components/values";
import { withoutParameter } from "./forms/results";
import { Html } from "./html";
import { loginHref } from "./login";
import { Rail, Tabs, tabsOf } from "./menu";
import type { Notice } from "./notices";
import type { PageContent, PageRequest, Section, Theme } from "./page";
import { address } from "./query";
import { sectionHref, sections } from "./navigation";
import { nameOf } from "./words";

export interface SecurityWarning {
  readonly title: string;
  readonly risk: string;
  readonly fix: string;
}

interface ShellInput {
  readonly request: PageRequest;
  readonly content: PageContent;
  readonly section: Section | undefined;
  readonly live: boolean;
  readonly notice: Notice | undefined;
  readonly mayLogOut: boolean;
  /** Security problems of this member, shown above the content. */
  readonly warnings: readonly SecurityWarning[];
  /** Undefined if the user is not allowed to see the cluster status. */
  readonly view: ClusterView | undefined;
  readonly bootId: string;
  /**
   * The URL of the page with the form. Set only if this page is the response to a POST, which a link cannot repeat.
   */
  readonly postedFrom?: string | undefined;
}

/** The URL for links back to this page. */
function homeOf({ request, postedFrom }: ShellInput): string {
  return withoutNotice(postedFrom ?? request.target);
}

/** A page without live content of its own subscribes to this URL, to get updates of the status bar only. */
export const stripTarget = "/ui/strip";

const htmxConfig = JSON.stringify({
  history: false,
  includeIndicatorCSS: false,
  defaultTimeout: 20_000,
});

/** What the head of every document has, with or without scripts. */
export function HeadTags({ title, theme }: { readonly title: string; readonly theme: Theme }): Html {
  return (
    <>
      <meta charset="utf-8" />
      <meta name="viewport" content="width=device-width, initial-scale=1" />
      <meta name="color-scheme" content={theme === "system" ? "light dark" : theme} />
      <title>{title}</title>
      <link rel="icon" href={`${assetPaths.mark}`} type="image/svg+xml" />
      <link rel="preload" href={assetPaths.font} as="font" type="font/woff2" crossorigin="anonymous" />
      <link rel="preload" href={assetPaths.monoFont} as="font" type="font/woff2" crossorigin="anonymous" />
      <link rel="stylesheet" href={assetPaths.style} />
    </>
  );
}

/** The whole HTML document. */
export function document(input: ShellInput): Html {
  const { request, content, section, live, notice, view, bootId } = input;
  const liveTarget = content.liveFrom ?? (live ? withoutNotice(request.target) : stripTarget);
  // The current tab already links to the section's first page.
  const tabHref = section !== undefined && tabsOf(section, request).length > 0 && sectionHref(section);
  const trail = (content.trail ?? []).filter(({ href }) => href !== tabHref);
  const markup = (
    <html
      lang="en"
      data-theme={request.theme}
      data-zone={request.zone}
      data-boot={bootId}
      data-posted-from={input.postedFrom}
    >
      <head>
        <HeadTags title={titleOf(content, view)} theme={request.theme} />
        <meta name="htmx-config" content={htmxConfig} />
        <script src={assetPaths.htmx} defer></script>
        <script src={assetPaths.script} type="module"></script>
      </head>
      <body>
        <a class="skip" href="#main">
          Skip to content
        </a>
        <Strip view={view} nowMs={request.nowMs} target={homeOf(input)} />
        {view !== undefined && (
          <Rail request={request} section={section} mayLogOut={input.mayLogOut} returnTo={homeOf(input)} />
        )}
        <main id="main" class={content.wide === true ? "wide" : undefined} tabindex="-1">
          {view !== undefined && section !== undefined && <Tabs section={section} request={request} />}
          {view !== undefined && <StaleBanner request={request} view={view} path={homeOf(input)} />}
          {notice !== undefined && (
            <NoticeBox tone={notice.tone} title={notice.text} role="status">
              {notice.body}
            </NoticeBox>
          )}
          <header class="page-head">
            <div>
              {trail.length > 0 && (
                <nav class="trail" aria-label="Breadcrumb">
                  {trail.map(({ text, href }) => (
                    <a href={href}>
                      <bdi>{text}</bdi>
                    </a>
                  ))}
                </nav>
              )}
              <h1>{content.title}</h1>
              {view?.label !== undefined && isDestructive(content) && (
                <p class="target-cluster">
                  Cluster: <ClusterName of={view} />
                </p>
              )}
            </div>
            <PageActions content={content} />
          </header>
          {input.warnings.map(({ title, risk, fix }) => (
            <NoticeBox tone="warn" title={title}>
              <p>{risk}</p>
              <p>
                {fix} See <a href="/ui/help/access">access control</a> and <a href="/ui/help/tls">TLS</a> in
                the manual.
              </p>
            </NoticeBox>
          ))}
          {content.body}
          {view !== undefined && content.body.text.includes('class="command"') && (
            <CredentialsHint request={request} />
          )}
        </main>
        {view !== undefined && <Palette />}
        {view !== undefined && <LiveUpdates target={liveTarget} />}
      </body>
    </html>
  );
  return new Html(`<!doctype html>${markup.text}`, markup.cells);
}

/** `console.client.js` shows this banner when live updates fail, and fills in the reason. */
function StaleBanner({ request, view, path }: Parameters<typeof OtherConsoles>[0]): Html {
  return (
    <div id="stale" class="stale" role="alert" hidden>
      <Icon name="unplug" />
      <p>
        Stale since <time id="stale-since"></time>. <span id="stale-reason"></span>
        {view.members.filter(({ learner }) => !learner).length > 1 && (
          <span class="stale-others">
            {" "}
            You can also open this page on <OtherConsoles request={request} view={view} path={path} />.
          </span>
        )}
      </p>
      <a id="stale-reload" href={path}>
        Reload
      </a>
      <a id="stale-sign-in" href={loginHref(path, true)} hidden>
        Sign in
      </a>
    </div>
  );
}

/** Names the variables and flags that supply credentials, because displayed commands contain none. */
function CredentialsHint({ request }: { readonly request: PageRequest }): Html {
  const hasTls = request.origin.startsWith("https:");
  if (!request.needsUser && !hasTls) return <></>;
  const flags = (user: string): string =>
    [request.needsUser && `${user} NAME`, hasTls && "--cacert CA_FILE"].filter(Boolean).join(" ");
  // The secret logs in as root, so other users are not told to use it.
  const usesSecret = request.services.auth.isRequired && request.may.root;
  return (
    <p class="credentials-hint">
      To run <code>keelson</code> commands against this cluster,{" "}
      {usesSecret ? (
        <code>export KEELSON_SECRET_FILE="$PWD/cluster.secret"</code>
      ) : (
        ["add ", <code>{flags("--user")}</code>]
      )}
      . For <code>curl</code>, add <code>{flags("-u")}</code>. See{" "}
      <a href="/ui/help/production#connect-to-the-cluster">Connect to the cluster</a>.
    </p>
  );
}

/** What a partial request from htmx gets instead of the whole document. */
export function fragment(content: PageContent): Html {
  return (
    <>
      <PageActions content={content} />
      {content.body}
    </>
  );
}

function PageActions({ content: { actions } }: { readonly content: PageContent }): Html {
  if (actions === undefined) return <></>;
  return (
    <div class="actions" id="page-actions">
      {actions}
    </div>
  );
}

/**
 * Requests the `<Live>` elements of the page at `target`. Each tab either streams or polls; `console.client.js` decides
 * which. An open stream is a request in progress, so its interval only takes effect to reconnect.
 */
function LiveUpdates({ target }: { readonly target: string }): Html {
  return (
    <div hidden hx-swap:inherited="none" hx-sync:inherited="drop">
      <div
        id="updates-stream"
        hx-get={address("/ui/live", { page: target })}
        hx-trigger="now, every 1s"
        hx-config="timeout:5s"
        data-label={target === stripTarget ? "Connected" : "Live"}
      />
      <div
        id="updates-poll"
        hx-get={address("/ui/live", { page: target, once: true })}
        hx-trigger="now, every 2s"
      />
    </div>
  );
}

function withoutNotice(target: string): string {
  return withoutParameter(target, "done");
}

function titleOf({ title }: PageContent, view: ClusterView | undefined): string {
  const self = view?.members.find(({ id }) => id === view.self);
  // The cluster's name comes first, because browsers cut off the end of a tab's title.
  return [view?.label?.name, title, self && nameOf(self), "Keelson"].filter(Boolean).join(" · ");
}

/** Only the confirmations of destructive actions have a red button. */
function isDestructive({ body }: PageContent): boolean {
  return body.text.includes('class="button danger');
}

/** The status bar at the top: cluster, member, state, revision, and whether the page is still connected. */
export function Strip({
  view,
  nowMs,
  target,
}: {
  readonly view: ClusterView | undefined;
  readonly nowMs: number;
  /** The URL for the "refresh" link, which is shown when the browser cannot receive live updates. */
  readonly target?: string | undefined;
}): Html {
  const self = view?.members.find(({ id }) => id === view.self);
  return (
    <header class="strip">
      <a class="brand" href="/ui/" aria-label="Keelson, overview">
        <svg class="mark" aria-hidden="true">
          <use href={`${assetPaths.mark}#mark`} />
        </svg>
        <span>Keelson</span>
      </a>
      {view !== undefined && (
        <>
          <dl class="strip-facts">
            <div class="strip-cluster">
              <dt>Cluster</dt>
              <dd>
                <a href="/ui/label">
                  <Live id="strip-cluster" still>
                    <ClusterName of={view} />
                  </Live>
                </a>
              </dd>
            </div>
            <div class="strip-member">
              <dt>Member</dt>
              <dd>{self === undefined ? "unknown" : nameOf(self)}</dd>
            </div>
            <div class="strip-verdict">
              <dt class="unseen">State</dt>
              <dd>
                <Live id="strip-verdict">
                  <State tone={verdictTone(view.verdict)}>{view.verdict.label}</State>
                </Live>
              </dd>
            </div>
            <div class="strip-revision">
              <dt>Revision</dt>
              <dd class="figure">
                <Live id="strip-revision" still>
                  {view.revision}
                </Live>
              </dd>
            </div>
          </dl>
          <div class="connection" id="connection" data-state="page">
            <Icon name="circle" />
            <span id="connection-text">
              As of <ExactTime atMs={nowMs} nowMs={nowMs} />
              {target !== undefined && (
                <>
                  {", "}
                  <a href={target}>refresh</a>
                </>
              )}
            </span>
          </div>
          <button class="button quiet search-button" type="button" id="open-palette" title="Search" hidden>
            <Icon name="search" />
            <span>Search</span>
            <kbd>Ctrl K</kbd>
          </button>
          <LinkButton href="/ui/script" kind="quiet" icon="file-terminal" label={sections.script.text} />
          <a class="button quiet icon-only menu-button" href="#rail" aria-label="Menu">
            <Icon name="menu" />
          </a>
        </>
      )}
    </header>
  );
}

/** The dialog of the command palette (Ctrl+K). The server finds the results, and the browser adds the other options. */
function Palette(): Html {
  return (
    <dialog
      id="palette"
      class="palette"
      aria-label="Command palette"
      hx-target:inherited="#palette-results"
      hx-swap:inherited="innerMorph"
      hx-sync:inherited="#palette-input:replace"
      {...{ "hx-status:4xx:inherited": "swap:none", "hx-status:5xx:inherited": "swap:none" }}
    >
      <div class="palette-field">
        <Icon name="search" />
        <input
          id="palette-input"
          type="text"
          role="combobox"
          aria-expanded="true"
          aria-controls="palette-list"
          aria-label="Search keys, pages, actions and the manual"
          placeholder="Search keys, pages, actions and the manual"
          autocomplete="off"
          spellcheck="false"
          name="find"
          hx-get="/ui/palette"
          hx-trigger="input delay:100ms"
        />
        <kbd>Esc</kbd>
      </div>
      <div id="palette-list" role="listbox" aria-label="Results">
        <ul id="palette-pages" role="presentation" />
        <ul id="palette-results" role="presentation" />
        <ul id="palette-searches" role="presentation" />
      </div>
    </dialog>
  );
}
