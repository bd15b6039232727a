/** The command `keelson credentials`: gives clients without the secret access to a cluster that runs with `--secure`. */
import { randomBytes } from "node:crypto";
import { existsSync, renameSync } from "node:fs";
import { join, resolve } from "node:path";
import { issueClientCertificate, statedGenerationOf } from "../../base/crypto/client-certificate";
import { type CaSecrets, isDerivedCa } from "../../base/crypto/secret-ca";
import { createIgnoredDirectory, keepOutOfGit } from "../../base/files/git-exclude";
import { shellQuoted } from "../../base/text/shell-words";
import { certificatesPem, readCas, readCertificates } from "../../client/x509/pem";
import { BadUsage } from "../../config/bad-usage";
import { secretFileVariable } from "../../config/client-endpoints";
import { boolean } from "../../config/flag-types";
import { inDays } from "../../config/flag-units";
import { command } from "../framework/command-line";
import { flag, inGroup, wholeNumber } from "../framework/flag";
import { printLines } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { Remote, remoteFlags } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody, isTemporary, sendRequest } from "../rest-request";
import { stableCaBundle } from "./ca-bundle";
import { clientName, folderPath } from "./certs";
import { keyMode, type Output, write } from "./files";
import { refusals } from "../../base/errors";
import type { ResponseOf } from "../rest-operations";

/** The command is usually run right after the members were started. */
const formingTimeoutMs = 30_000;
const retryMs = 250;
const daysMax = 3_650;
const offlineWarning =
  "warning: the secret was not checked against the cluster. If a user was ever deleted or had their credentials " +
  "revoked, the new certificate is accepted only if it replaces a file that was issued after that.";
const rotationNote =
  "note: during a rotation, put the new secret first. It issues the certificates, and keytool imports only its CA. " +
  "Then restart the clients: most read ca.crt only at startup.";

type UserList = ResponseOf<"GET", "/users">;

interface Written {
  readonly endpoints: readonly string[];
  readonly caFile: string;
  /** Absent if root's password was left unchanged. */
  readonly passwordFile?: string;
  readonly clients: readonly { name: string; certFile: string; keyFile: string; until: string }[];
}

export const credentialsCommand = command({
  details:
    "Writes the CA certificate that clients need, and prints the flags for curl, etcdctl and the Kubernetes API server. " +
    "If root has no password yet, generates one. The secret itself is never sent.",
  notes: `Files:
  credentials/ca.crt         the CA of each secret in the file
  credentials/root.password  the generated password
  credentials/NAME.crt       logs in as the user NAME, with NAME.key`,
  examples: [
    "% --cluster-secret-file cluster.secret",
    "% --cluster-secret-file cluster.secret --client web",
    "% --cluster-secret-file cluster.secret --reset-password",
  ],
  flags: {
    dir: flag(folderPath, "directory for the files", { fallback: "credentials" }),
    client: flag(clientName, "issue or renew a client certificate for this user", { repeats: true }),
    days: flag(inDays(wholeNumber(1, daysMax)), "validity period of client certificates in days", {
      fallback: "365",
    }),
    "reset-password": flag(boolean, "generate a new password for root, even if it has one"),
    offline: flag(boolean, "write the certificates without contacting the cluster"),
    ...inGroup("Connection", remoteFlags),
    "write-out": writeOutFlag,
  },
  async run({ flags, say }) {
    const { dir, client: names = [], days, offline = false } = flags;
    if (offline && flags.resetPassword === true)
      throw new BadUsage("--reset-password cannot be combined with --offline");
    const remote = await Remote.of(flags);
    const { secrets, caFile: ownCaFile } = remote.options.tls ?? {};
    if (secrets === undefined || remote.options.endpoints.some((url) => !/^\w+s:/.test(url)))
      throw new BadUsage("--cluster-secret-file and https endpoints are required");
    // Nothing is written before the cluster has accepted the secret, so a wrong one cannot replace good files.
    const endpoints = offline ? remote.options.endpoints : await clientUrlsOf(remote, say);
    const known = offline ? undefined : (await sendRequest(remote, { method: "GET", path: "/users" })).body;
    const caFile = join(dir, "ca.crt");
    const clients = names.map((name) => ({
      name,
      certFile: join(dir, `${name}.crt`),
      keyFile: join(dir, `${name}.key`),
      until: new Date(Date.now() + days * 86_400_000).toISOString(),
    }));
    createIgnoredDirectory(dir);
    write([
      { path: caFile, text: caFileText(secrets, ownCaFile), replace: true },
      ...clients.flatMap((client) => clientFiles(client, secrets, days, generationFor(client, known))),
    ]);
    const userOf = (name: string) => known?.users.find((user) => user.name === name);
    if (offline) say(offlineWarning);
    else for (const name of names) if (userOf(name) === undefined) say(missingUserWarning(name));
    if (secrets.length > 1) say(rotationNote);
    const passwordFile = join(dir, "root.password");
    const setsPassword = flags.resetPassword === true || (await needsPassword(userOf("root"), remote, say));
    if (setsPassword) await resetPassword(remote, passwordFile, say);
    const written = { endpoints, caFile, ...(setsPassword && { passwordFile }), clients };
    const secretFile = resolve(flags.clusterSecretFile ?? secretFileVariable(process.env)!.text);
    printLines(
      flags.writeOut === "json" ? [JSON.stringify(written)] : linesOf(written, secretFile).map(safe),
    );
  },
});

async function needsPassword(
  root: UserList["users"][number] | undefined,
  remote: Remote,
  say: (line: string) => void,
): Promise<boolean> {
  if (root?.passwordUnset !== true) return false;
  const { errors } = await getBody(remote, "/status");
  if (!errors.includes(refusals.standby.text)) return true;
  say(
    "no password was generated, because a standby copies root's from its source; if the source has authentication disabled, pass --reset-password",
  );
  return false;
}

async function clientUrlsOf(remote: Remote, say: (line: string) => void): Promise<string[]> {
  const deadlineMs = performance.now() + formingTimeoutMs;
  for (let attempt = 0; ; attempt++) {
    try {
      const { members } = await getBody(remote, "/members");
      const urls = members.map(({ clientUrls }) => clientUrls[0]);
      // A member that has just started may not have published its URL yet. One that is down may never do so.
      if (!urls.includes(undefined) || attempt >= 8) return urls.filter((url) => url !== undefined);
    } catch (error) {
      if (!isTemporary(error) || performance.now() > deadlineMs) throw error;
      if (attempt === 0) say(`waiting for the cluster: ${error.message}`);
    }
    await Bun.sleep(retryMs);
  }
}

/** `--cacert` is often an earlier ca.crt. Its derived CAs are dropped, or clients would keep trusting a removed secret. */
export function caFileText(secrets: CaSecrets, ownCaFile: string | undefined): string {
  const own = ownCaFile === undefined ? [] : readCas(ownCaFile).filter((ca) => !isDerivedCa(ca));
  return stableCaBundle(secrets) + certificatesPem(own);
}

function clientFiles(
  client: Written["clients"][number],
  secrets: CaSecrets,
  days: number,
  generation: number,
): Output[] {
  const { certificate, key } = issueClientCertificate(secrets, client.name, days, generation);
  return [
    { path: client.keyFile, text: key, mode: keyMode, replace: true },
    { path: client.certFile, text: certificate, replace: true },
  ];
}

/** If the cluster's generations are unavailable, a renewed certificate keeps the generation of the previous one. */
function generationFor({ name, certFile }: Written["clients"][number], known: UserList | undefined): number {
  if (known !== undefined) return known.revocations?.find(({ user }) => user === name)?.generation ?? 0;
  const [previous] = existsSync(certFile) ? readCertificates(certFile) : [];
  return previous?.commonName === name ? (statedGenerationOf(previous) ?? 0) : 0;
}

function missingUserWarning(name: string): string {
  const add = `keelson ctl user add --no-password ${shellQuoted(name)}`;
  return `warning: the user ${name} does not exist yet; create it with "${add}", and grant it a role`;
}

/** The password is stored before it is set, and replaces the previous file only afterwards. */
async function resetPassword(remote: Remote, path: string, say: (line: string) => void): Promise<void> {
  const password = randomBytes(16).toHex();
  const pending = `${path}.pending`;
  write([{ path: pending, text: `${password}\n`, mode: keyMode, replace: true }]);
  // Unlike a password change, this also works for a root that was created without a password.
  const body = { setup: { users: [{ name: "root", password }] } };
  const checkWith = `the password in ${pending}, or pass --reset-password`;
  await sendRequest(remote, { method: "POST", path: "/apply", body, checkWith });
  renameSync(pending, path);
  keepOutOfGit(path, say);
}

function linesOf({ endpoints, caFile, passwordFile, clients }: Written, secretFile: string): string[] {
  const [ca, all, first] = [caFile, endpoints.join(), endpoints[0]!].map(shellQuoted);
  // Other users can read a process's arguments, so the password goes through standard input or a variable.
  const password = passwordFile && `$(cat ${shellQuoted(passwordFile)})`;
  const curl = password ? `echo "user = root:${password}" | curl --config -` : "curl --user root";
  const etcdctl = password ? `ETCDCTL_PASSWORD=${password} etcdctl` : "etcdctl";
  const { certFile = "NAME.crt", keyFile = "NAME.key" } = clients[0] ?? {};
  return [
    `CA certificate: ${caFile}`,
    `Root password:  ${passwordFile ?? "unchanged, so no file was written, and an existing one may be outdated; --reset-password generates a new one"}`,
    ...clients.map(
      ({ name, certFile: file, until }) => `Client ${name}: ${file}, valid until ${until.slice(0, 10)}`,
    ),
    "",
    "keelson:",
    `  export KEELSON_ENDPOINTS=${all}`,
    `  export KEELSON_SECRET_FILE=${shellQuoted(secretFile)}`,
    "curl:",
    `  ${curl} --cacert ${ca} ${first}/api/v1/members`,
    "etcdctl:",
    `  ${etcdctl} --endpoints ${all} --cacert ${ca} --user root member list`,
    `Kubernetes API server${clients.length === 0 ? " (--client NAME issues the certificate)" : ""}:`,
    `  --etcd-servers=${all} --etcd-cafile=${ca} --etcd-certfile=${shellQuoted(certFile)} --etcd-keyfile=${shellQuoted(keyFile)}`,
    "Console:",
    `  ${endpoints[0]}/ui/`,
    "  A browser that imports the CA trusts anyone who has the cluster secret, for any site.",
  ];
}
