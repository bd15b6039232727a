/** The command `keelson certs`: its flags and output. */
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { BadValue, boolean, custom } from "../../config/flag-types";
import { inDays } from "../../config/flag-units";
import { command } from "../framework/command-line";
import { flag, nonEmpty, type ValuesOf, wholeNumber } from "../framework/flag";
import { complain, print } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { type BrowserFiles, ensureBrowserFiles } from "./browser-files";
import { createIgnoredDirectory } from "../../base/files/git-exclude";
import { BadFolder } from "./files";
import { CertificateFolder, type Made, type Wishes } from "./folder";
import { caName, type MemberHosts, ownerName, parseMembers, peerCaName } from "./owners";

const clientDefault = "client";
/** Limit for --days. X.509 years have four digits, so a certificate must expire before the year 10000. */
const daysMax = 365_000;

/** Refuses an empty path, so that `--dir "$UNSET"` does not write into the working directory. */
export const folderPath = nonEmpty("directory", "the directory name must not be empty");

export const clientName = custom("name", (text) => {
  const name = ownerName(text);
  if (name === caName || name === peerCaName)
    throw new BadValue(`"${name}" is reserved for a CA; choose another name`);
  return name;
});

const certsFlags = {
  dir: flag(folderPath, "directory for the certificates and keys", { fallback: "certs" }),
  client: flag(clientName, "create a client certificate with this name, and a .p12 file for browsers", {
    repeats: true,
  }),
  days: flag(
    inDays(wholeNumber(1, daysMax)),
    "validity period in days; CAs are valid for at least ten years",
    {
      fallback: "365",
    },
  ),
  renew: flag(boolean, "renew existing certificates instead of creating new ones"),
  "add-peer-ca": flag(boolean, "add a CA for peer certificates to a directory that has only one CA", {
    conflicts: ["renew", "client"],
  }),
  "write-out": writeOutFlag,
};

type Flags = ValuesOf<typeof certsFlags>;

export const certsCommand = command({
  usage: "[name=address...]",
  details:
    "Specify each member as name=address[,address...], or by its DNS name. " +
    "The format of --initial-cluster is also accepted. The first run also creates two CAs and a client certificate. " +
    "Later runs create only the missing certificates.",
  notes: `Files:
  certs/ca.key            signs server and client certificates; keep it offline
  certs/peer-ca.key       signs peer certificates; keep it offline
  certs/ca.crt            --cacert of etcdctl
  certs/client.crt        --cert of etcdctl, with client.key as --key
  certs/alice.p12         for browsers; its password is in alice.p12.password
  certs/db-1/ca.crt       --trusted-ca-file of the member db-1
  certs/db-1/server.crt   --cert-file, with server.key as --key-file
  certs/db-1/peer-ca.crt  --peer-trusted-ca-file
  certs/db-1/peer.crt     --peer-cert-file, with peer.key as --peer-key-file`,
  examples: [
    "% db-1=10.0.0.1 db-2=10.0.0.2,db-2.example db-3=10.0.0.3",
    "% db-4=10.0.0.4   # add a member",
    "% --client alice  # add a client",
    "% --renew db-1    # renew for a year, with the same key",
    "% --renew         # renew all",
    `% --renew ${caName}      # renew both CAs; certificates remain valid`,
  ],
  flags: certsFlags,
  run({ flags, arguments: words }) {
    const action = flags.addPeerCa === true ? addPeerCa : flags.renew === true ? renew : create;
    const made = action(parseMembers(words), flags).map((one) => ({ ...one, ...browserFilesOf(one, flags) }));
    print(flags.writeOut === "json" ? `${JSON.stringify(made)}\n` : textOf(made));
    const advice = adviceFor(flags, made);
    if (advice !== undefined) complain(advice);
  },
});

function create(members: readonly MemberHosts[], { dir, client, days }: Flags): Made[] {
  if (members.some(({ name }) => name === caName)) {
    throw new BadValue(`"${caName}" is reserved for the CA; choose another member name`);
  }
  if (members.length === 0 && client === undefined) {
    throw new BadValue("specify the members and their addresses, such as db-1=10.0.0.1; see --help");
  }
  const folder = new CertificateFolder(dir);
  const clients = client ?? (folder.hasCa ? [] : [clientDefault]);
  createIgnoredDirectory(dir);
  return folder.create({ members, clients, days });
}

/** A client gets a `.p12` if it is named with --client. A renewal also replaces one that exists. */
function browserFilesOf(
  { certificate }: Made,
  { dir, client = [], renew: isRenewed = false }: Flags,
): BrowserFiles | undefined {
  const name = basename(certificate, ".crt");
  const path = join(dir, name);
  if (certificate !== `${path}.crt` || !(client.includes(name) || existsSync(`${path}.p12`)))
    return undefined;
  const files = ensureBrowserFiles(path, name, isRenewed);
  if (files === undefined) complain(`warning: ${path}.p12 was not written, because ${path}.key is missing`);
  return files;
}

function addPeerCa(members: readonly MemberHosts[], { dir, days }: Flags): Made[] {
  if (members.length > 0)
    throw new BadValue("--add-peer-ca does not accept members; it applies to the whole directory");
  return [new CertificateFolder(dir).addPeerCa(days)];
}

function adviceFor({ dir, addPeerCa: isAdded }: Flags, made: readonly Made[]): string | undefined {
  if (isAdded === true && made[0]!.unchanged !== true) {
    return `Next steps (complete each step on all members before starting the next):
  1. Copy ${dir}/NAME/peer-ca.crt to the member, and restart it with that file as --peer-trusted-ca-file.
  2. Run "keelson certs --renew" once, and copy ${dir}/NAME/peer.crt to the member.
  3. Replace the member's peer-ca.crt with ${dir}/peer-ca.crt, which omits the old CA, and restart the member.`;
  }
  if (new CertificateFolder(dir).hasPeerCa) return undefined;
  return (
    `warning: ${dir} uses the same CA for client and peer certificates; add a separate peer CA with ` +
    '"keelson certs --add-peer-ca"'
  );
}

function renew(named: readonly MemberHosts[], { dir, client = [], days }: Flags): Made[] {
  const folder = new CertificateFolder(dir);
  const members = named.filter(({ name }) => name !== caName);
  const made = members.length < named.length ? folder.renewCas(days) : [];
  let wishes: Wishes = { members, clients: client, days };
  if (named.length === 0 && client.length === 0) {
    const all = folder.owners();
    if (all.members.length + all.clients.length === 0) throw new BadFolder(`${dir} contains no certificates`);
    wishes = { members: all.members.map((name) => ({ name, hosts: undefined })), clients: all.clients, days };
  }
  return [...made, ...folder.renew(wishes)];
}

function textOf(made: readonly (Made & Partial<BrowserFiles>)[]): string {
  const width = Math.max(...made.map(({ certificate }) => certificate.length));
  return made
    .map(({ certificate, hosts, until, unchanged, p12, p12PasswordFile }) => {
      const places = hosts.length === 0 ? "" : `  for ${hosts.join(", ")}`;
      const line = `${certificate.padEnd(width)}  until ${until.toISOString().slice(0, 10)}${places}`;
      const browser =
        p12 === undefined
          ? ""
          : `${p12.padEnd(width)}  for browsers; the password is in ${p12PasswordFile}\n`;
      return `${line}${unchanged ? "  (unchanged)" : ""}\n${browser}`;
    })
    .join("");
}
