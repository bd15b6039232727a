/** The command `keelson certs`: its options and output. */
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import { BadValue } from "../../config/flag-types";
import { BadFolder, CertificateFolder, type Made, type Wishes } from "./folder";
import { caName, type MemberHosts, ownerName, parseMembers, peerCaName } from "./owners";

const clientDefault = "client";
/** Limit for --days. X.509 years have four digits, so a certificate must expire before the year 10000. */
const daysMax = 365_000;

interface Flags {
  readonly dir: string;
  readonly client?: readonly string[];
  readonly days: number;
  readonly renew?: boolean;
  readonly addPeerCa?: boolean;
  readonly writeOut: "text" | "json";
}

const details = `
A member is given as name=address, with more addresses behind commas, or as a name that DNS knows. The value of
--initial-cluster is understood too. The first call also makes two CAs and a client certificate.

  certs/ca.key          signs server and client certificates; keep it off the members
  certs/peer-ca.key     signs peer certificates; keep it off the members
  certs/ca.crt          --cacert of etcdctl
  certs/client.crt      --cert of etcdctl, with client.key as --key
  certs/m1/ca.crt       --trusted-ca-file of the member m1
  certs/m1/server.crt   --cert-file, with server.key as --key-file
  certs/m1/peer-ca.crt  --peer-trusted-ca-file
  certs/m1/peer.crt     --peer-cert-file, with peer.key as --peer-key-file

Examples:
  keelson certs m1=10.0.0.1 m2=10.0.0.2,m2.example m3=10.0.0.3
  keelson certs m4=10.0.0.4            one more member
  keelson certs --client alice         one more client
  keelson certs --renew m1             for another year; the key stays the same
  keelson certs --renew                all members and clients
  keelson certs --renew ${caName}             both CAs; what they signed stays valid
`;

function command(): Command {
  return new Command("keelson certs")
    .description("Makes CAs and certificates for the members and clients of a cluster.")
    .argument("[name=address...]", "members, and where others reach them")
    .option("--dir <folder>", "where the files lie", folderPath, "certs")
    .option("--client <name>", "make one for a client of this name; may be repeated", addClient)
    .option("--days <number>", "how long they are valid; an authority at least ten years", wholeDays, 365)
    .option("--renew", "renew certificates that exist, instead of making new ones")
    .addOption(
      new Option(
        "--add-peer-ca",
        "add a CA for peer certificates to a folder that has only one CA",
      ).conflicts(["renew", "client"]),
    )
    .addOption(new Option("-w, --write-out <form>", "text or json").choices(["text", "json"]).default("text"))
    .addHelpText("after", details)
    .exitOverride()
    .configureOutput({ writeErr: () => {} });
}

/** Refuses an empty path, so that `--dir "$UNSET"` does not write into the working directory. */
function folderPath(text: string): string {
  if (text === "") throw new InvalidArgumentError("It needs the name of a folder.");
  return text;
}

function addClient(text: string, others: readonly string[] = []): readonly string[] {
  try {
    const name = ownerName(text);
    if (name === caName || name === peerCaName) throw new BadValue(`"${name}" is the name of a CA`);
    return [...others, name];
  } catch (error) {
    if (error instanceof BadValue) throw new InvalidArgumentError(error.message);
    throw error;
  }
}

function wholeDays(text: string): number {
  const days = Number(text);
  if (/^\d+$/.test(text) && days > 0 && days <= daysMax) return days;
  throw new InvalidArgumentError(`It must be a whole number from 1 to ${daysMax}.`);
}

/** Runs the command. Returns the exit code. An error is one line on standard error. */
export function runCerts(argv: readonly string[]): number {
  const program = command();
  try {
    program.parse([...argv], { from: "user" });
    const flags = program.opts<Flags>();
    const members = parseMembers(program.args);
    const action = flags.addPeerCa === true ? addPeerCa : flags.renew === true ? renew : create;
    const made = action(members, flags);
    process.stdout.write(flags.writeOut === "json" ? `${JSON.stringify(made)}\n` : textOf(made));
    process.stderr.write(adviceFor(flags));
    return 0;
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0;
    const isUsage = error instanceof CommanderError || error instanceof BadValue;
    const message = error instanceof Error ? error.message : String(error);
    process.stderr.write(`keelson certs: ${message.replace(/^error: /, "").replaceAll(/\s+/g, " ")}\n`);
    return isUsage ? 2 : 1;
  }
}

function create(members: readonly MemberHosts[], { dir, client, days }: Flags): Made[] {
  if (members.some(({ name }) => name === caName)) {
    throw new BadValue(`"${caName}" is the authority; give the member another name`);
  }
  if (members.length === 0 && client === undefined) {
    throw new BadValue("name the members and their addresses, such as m1=10.0.0.1; --help says more");
  }
  const folder = new CertificateFolder(dir);
  const clients = client ?? (folder.hasCa ? [] : [clientDefault]);
  return folder.create({ members, clients, days });
}

function addPeerCa(members: readonly MemberHosts[], { dir, days }: Flags): Made[] {
  if (members.length > 0)
    throw new BadValue("--add-peer-ca takes no members; it applies to the whole folder");
  return [new CertificateFolder(dir).addPeerCa(days)];
}

function adviceFor({ dir, addPeerCa: isAdded }: Flags): string {
  if (isAdded === true) {
    return `Next steps, each on all members before the next one:
  1. Copy ${dir}/NAME/peer-ca.crt to the member, and restart it with that file as --peer-trusted-ca-file.
  2. Run "keelson certs --renew" once, and copy ${dir}/NAME/peer.crt to the member.
  3. Replace the member's peer-ca.crt with ${dir}/peer-ca.crt, which lacks the old CA, and restart it.
`;
  }
  if (new CertificateFolder(dir).hasPeerCa) return "";
  return `warning: ${dir} has one CA for clients and members; separate them with "keelson certs --add-peer-ca"\n`;
}

function renew(named: readonly MemberHosts[], { dir, client = [], days }: Flags): Made[] {
  const folder = new CertificateFolder(dir);
  const members = named.filter(({ name }) => name !== caName);
  const made = members.length < named.length ? folder.renewCas(days) : [];
  let wishes: Wishes = { members, clients: client, days };
  if (named.length === 0 && client.length === 0) {
    const all = folder.owners();
    if (all.members.length + all.clients.length === 0) throw new BadFolder(`${dir} holds no certificates`);
    wishes = { members: all.members.map((name) => ({ name, hosts: undefined })), clients: all.clients, days };
  }
  return [...made, ...folder.renew(wishes)];
}

function textOf(made: readonly Made[]): string {
  const width = Math.max(...made.map(({ certificate }) => certificate.length));
  return made
    .map(({ certificate, hosts, until }) => {
      const places = hosts.length === 0 ? "" : `  for ${hosts.join(", ")}`;
      return `${certificate.padEnd(width)}  until ${until.toISOString().slice(0, 10)}${places}\n`;
    })
    .join("");
}
