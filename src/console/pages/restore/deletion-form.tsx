/** @jsxImportSource #console */
/** The second step of an undelete: the form that asks for a deletion by name, above the list of recent ones. */
import { isUtf8 } from "node:buffer";
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { formatDurationMs } from "../../../base/text/duration";
import { formatTime } from "../../../base/text/time";
import { defaultSinceMs, targetText } from "../../../service/undelete/target";
import { Disclosure, NoticeBox } from "../../components/boxes";
import { Button } from "../../components/button";
import { Form, SelectField, TextField } from "../../components/form";
import { Bytes, Fact, Facts } from "../../components/values";
import type { Html } from "../../html";
import type { PageContent, PageRequest } from "../../page";
import { isEncrypted, listingOf } from "../backups/listing";
import { IdentityField } from "../identity-field";
import { keelson } from "../keys/commands";
import { base64Url, prefixOf } from "../keys/list-url";
import { home, sentenceOf } from "./common";
import { intoFlag, kindLabels, type Search, type SearchField, searchIn } from "./deletion-search";
import { recentDeletions } from "./deletions";
import { Screen, StepButtons } from "./flow";

/** Why the form is shown again. Without `field`, it is not the fault of a single one. */
export interface Failure {
  readonly text: string;
  readonly field?: SearchField | undefined;
  readonly isCanceled?: boolean;
}

const labels = {
  name: "Name",
  apiPrefix: "API server prefix",
  at: "Time or revision",
  since: "Search period",
  from: "Backup destination",
  series: "Backup series",
  identity: "Identity",
} as const satisfies Record<SearchField, string>;

/** The flags that the messages of the services name, and the fields that replace them. */
const fieldsOfFlags: Readonly<Record<string, SearchField>> = {
  "--to-time": "at",
  "--to-revision": "at",
  "--since": "since",
  "--from": "from",
  "--series": "series",
  "--identity": "identity",
};

/** An encrypted listing only moves the identity field into view, which is not worth a slow page. */
const listingWaitMs = 150;

/** Replaces the flags in a message with the labels of their fields. The name that was searched for stays as it is. */
function inFormTerms(message: string, { kind, name = "", apiPrefix }: Search): string {
  const ownName = targetText({ kind, name, apiPrefix });
  const inField = (whole: string, flag: string, value?: string): string => {
    const field = fieldsOfFlags[flag];
    if (field === undefined) return whole;
    return `${value === undefined ? "" : `${value} in `}the field "${labels[field]}"`;
  };
  const translated = (part: string): string =>
    part
      .replace(/(?<= )(--[\w-]+)(?: (\d+|[\da-f]{8})\b)?/g, inField)
      .replace("the prefix of one:", `the prefix of one in the field "${labels.apiPrefix}":`);
  return message.split(ownName).map(translated).join(ownName);
}

async function hasEncryptedBackups({ services: { backups } }: PageRequest): Promise<boolean> {
  if (backups.recipients.length > 0) return true;
  const [first] = (await backups.status()).destinations;
  const listing = first && listingOf(await backups.recentList(first, listingWaitMs));
  return listing !== undefined && isEncrypted(listing);
}

/** A link may fill in the form, or name the prefix that its page was about. */
export function linkedSearch({ query }: PageRequest): Search {
  const prefix = prefixOf(query);
  return prefix.length > 0 ? { kind: "prefix", name: toBinaryString(prefix) } : searchIn(query);
}

export async function deletionContent(
  request: PageRequest,
  search: Search,
  failure?: Failure,
): Promise<PageContent> {
  const [list, isEncrypted] = await Promise.all([recentDeletions(request), hasEncryptedBackups(request)]);
  const reason = failure && sentenceOf(inFormTerms(failure.text, search));
  const endRevision = request.query.number("ended");
  const mentions = (field: SearchField): boolean =>
    failure?.field === field || reason?.includes(`"${labels[field]}"`) === true;
  return {
    title: "What was deleted?",
    status: failure === undefined || failure.isCanceled === true ? 200 : 422,
    body: (
      <Screen of="undelete" step="Deletion" commands={[keelson(request, "undelete")]}>
        {failure?.isCanceled === true ? (
          <NoticeBox tone="muted" title="The search was canceled" role="status" />
        ) : failure !== undefined && failure.field === undefined ? (
          <NoticeBox tone="bad" title="The search failed. Nothing was changed" role="alert">
            <p>{reason}</p>
          </NoticeBox>
        ) : endRevision !== undefined ? (
          <TimeNeeded request={request} endRevision={endRevision} />
        ) : (
          <p class="lead">
            Select a recent deletion below, or search the history and the backups by name.
            {intoFlag(request) !== undefined &&
              " This cluster is a read-only standby, so the preview shows the command that writes to its source."}
          </p>
        )}
        <SearchForm
          request={request}
          search={search}
          problems={failure?.field === undefined ? {} : { [failure.field]: reason }}
          showsTime={endRevision !== undefined || search.at !== undefined || mentions("at")}
          needsTime={endRevision !== undefined}
          showsIdentity={isEncrypted || search.hasIdentity === true || mentions("identity")}
          showsOptions={(["apiPrefix", "since", "from", "series"] as const).some(mentions)}
        />
        {list}
      </Screen>
    ),
  };
}

function TimeNeeded(props: { readonly request: PageRequest; readonly endRevision: number }): Html {
  const endMs = props.request.services.history.timeOf(BigInt(props.endRevision));
  const end = endMs === undefined ? `revision ${props.endRevision}` : formatTime(endMs);
  return (
    <NoticeBox tone="warn" title="Enter a time before the deletion began">
      <p>{`The API server has encrypted this object, so only the end of its deletion is known: ${end}.`}</p>
    </NoticeBox>
  );
}

function SearchForm(props: {
  readonly request: PageRequest;
  readonly search: Search;
  readonly problems: Partial<Record<SearchField, string>>;
  /** A field that is not shown is under "More options". */
  readonly showsTime: boolean;
  readonly needsTime: boolean;
  readonly showsIdentity: boolean;
  readonly showsOptions: boolean;
}): Html {
  const { request, search, problems, showsTime, needsTime, showsIdentity, showsOptions } = props;
  const fieldOf = (field: "at" | "since" | "from" | "series") =>
    ({
      label: labels[field],
      name: field,
      value: search[field],
      problem: problems[field],
      mono: true,
    }) as const;
  const time = (
    <TextField
      {...fieldOf("at")}
      help="Recreate the keys as they were at this point, such as 5 min ago or 15:40, instead of searching."
      required={needsTime}
    />
  );
  const identity = (
    <IdentityField purpose="Required to search encrypted backups." problem={problems.identity} />
  );
  const hasOptions = (search.apiPrefix ?? search.since ?? search.from ?? search.series) !== undefined;
  return (
    <Form request={request} action="/restore/find" id="deletion-form">
      <div class="form inline fields">
        <SelectField
          label="Type"
          name="kind"
          value={search.kind}
          options={Object.entries(kindLabels).map(([value, text]) => ({ value, text }))}
        />
        <BinaryField label={labels.name} name="name" value={search.name} problem={problems.name} required />
      </div>
      {showsTime && time}
      {showsIdentity && identity}
      <Disclosure summary="More options" open={showsOptions || hasOptions}>
        <div class="form">
          <TextField
            {...fieldOf("since")}
            help="How far back to search the backups, such as 12h or 7d."
            placeholder={formatDurationMs(defaultSinceMs)}
            width={8}
          />
          {!showsTime && time}
          <BinaryField
            label={labels.apiPrefix}
            name="api-prefix"
            value={search.apiPrefix}
            problem={problems.apiPrefix}
            help="The API server's --etcd-prefix. Required only if several API servers have the namespace."
          />
          <TextField
            {...fieldOf("from")}
            help="Search only the backups in this directory or s3://bucket/prefix."
          />
          <TextField
            {...fieldOf("series")}
            help="Required only if the destination has the backups of several clusters."
            width={8}
          />
          {!showsIdentity && identity}
        </div>
      </Disclosure>
      <StepButtons back={home.href}>
        <Button kind="primary">Find deletion</Button>
      </StepButtons>
    </Form>
  );
}

/** A text field for a binary string. A value that a text field would alter is only shown, and sent in base64url. */
function BinaryField({
  value,
  ...field
}: Parameters<typeof TextField>[0] & { readonly value: string | undefined }): Html {
  const bytes = Buffer.from(fromBinaryString(value ?? ""));
  if (value === undefined || field.problem !== undefined || (isUtf8(bytes) && /^[^\0\r\n]+$/.test(value)))
    return <TextField {...field} value={bytes.toString()} mono />;
  return (
    <div class="field">
      <Facts>
        <Fact label={field.label}>
          <Bytes of={bytes} />
        </Fact>
      </Facts>
      <input type="hidden" name={`${field.name}64`} value={base64Url(bytes)} />
    </div>
  );
}
