/**
 * Recognizes a value that a flag's type accepts, but that has the form of a related flag's value. Releases have started
 * with such values, so they cause a warning. It never contains the value, which may be a secret.
 */
import type { FlagName } from "./flags";

/** A pattern for one comma-separated item, and the warning about it. */
type Form = readonly [RegExp, string];

const url = /^[a-z][a-z\d]*:\/\//i;
const path = /^\.{0,2}\//;
const boolean = /^(?:true|false)$/i;

const peerPort: Form = [/:2380\/?$/, "2380 is usually the peer port; specify the client port, such as 2379"];
const pathAsUser: Form = [path, "expected a user name, not a path; the password file has a flag of its own"];
const urlAsDirectory: Form = [url, "expected a local directory, not a URL"];
const addressAsHost: Form = [/:\/\/|^[^:]+:\d+$/, "expected a host name; omit the scheme and port"];

const formsByFlag: Partial<Record<FlagName, readonly Form[]>> = {
  "standby-of": [
    [/^[^/]*=/, "list the source's client endpoints without member names, such as https://etcd-1:2379"],
    [path, "expected the source's client endpoints, not a path; to start from a backup, use --restore-from"],
    [boolean, "expected the source's client endpoints, not true or false"],
    [
      /(?:^|\/\/)(?:0\.0\.0\.0|\[::\])(?:[:/]|$)/,
      "expected the source's address, not the one that it listens on",
    ],
    peerPort,
  ],
  "standby-user": [pathAsUser],
  join: [peerPort],
  "join-user": [pathAsUser],
  peers: [[/:2379\/?$/, "2379 is usually the client port; specify the peer port, such as 2380"]],
  "force-new-cluster-on": [
    [boolean, "expected the name of a member, not true or false"],
    [url, "expected the name of a member, not its URL"],
  ],
  "discovery-srv": [
    [
      /^(?:srv:|dns:|_etcd|https?:)/i,
      "expected only the domain, such as example.com, without a prefix or service name",
    ],
  ],
  "restore-from": [
    [/^[\w.-]+:\d+$/, "expected a backup, not an endpoint; to copy a running cluster, use --standby-of"],
  ],
  "s3-region": [[url, "expected a region, such as us-east-1; specify a URL with --s3-endpoint"]],
  "data-dir": [urlAsDirectory],
  "wal-dir": [urlAsDirectory],
  "audit-log": [[boolean, "this is used as a file name; specify a path, stdout, stderr or off"]],
  "client-cert-allowed-hostname": [addressAsHost],
  "peer-cert-allowed-hostname": [addressAsHost],
};

export function relatedFormHint(name: FlagName, text: string): string | undefined {
  const items = text.split(",").map((item) => item.trim());
  return formsByFlag[name]?.find(([pattern]) => items.some((item) => pattern.test(item)))?.[1];
}
