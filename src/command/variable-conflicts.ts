/** Refuses a command if environment variables name different clusters or users, because either one may be meant. */
import { resolve, sep } from "node:path";
import { attempt } from "../base/attempt";
import { isSecure } from "../client/server-address";
import { BadUsage, type Setting } from "../config/bad-usage";
import { memberSecretVariable, parseClientEndpoints } from "../config/client-endpoints";
import { BadValue } from "../config/flag-types";
import type { Environment } from "../config/parse";
import { withoutPasswords } from "../config/passwords";
import { endpointDefault, variableOf } from "./connection-flags";
import type { CommandLine } from "./framework/command-line";

/** `name` is what precedes the command line, such as "keelson ctl". Throws {@link BadUsage}. */
export async function checkVariables(
  name: string,
  line: CommandLine,
  environment: Environment,
): Promise<void> {
  const verb = line.path.at(-1) ?? name.split(" ").at(-1)!;
  // These connect to nothing, and shells run the second one at every start.
  if (verb === "version" || verb === "completion") return;
  const conflict = endpointConflict(verb, line, environment) ?? (await loginConflict(line, environment));
  if (conflict !== undefined) throw new BadUsage(withoutPasswords(conflict));
}

function endpointConflict(verb: string, line: CommandLine, environment: Environment): string | undefined {
  const hasUrl = line.syntax === "go" && line.arguments.length > 0;
  if (hasUrl || ["endpoints", "endpoint", "discovery-srv"].some((flag) => line.given(flag))) return undefined;
  const used = variableOf("endpoints", environment);
  if (used === undefined) return undefined;
  const shown = `${used.shownAs} (${used.text})`;
  if (verb === "bench") {
    if (addressesOf(used.text).includes(endpointDefault)) return undefined;
    return `${shown} conflicts with the default of bench (${endpointDefault}); pass --endpoints`;
  }
  const { ETCDCTL_DISCOVERY_SRV: domain, ETCDCTL_ENDPOINTS: other } = environment;
  if (domain && line.flags.has("discovery-srv"))
    return `${shown} conflicts with ETCDCTL_DISCOVERY_SRV (${domain}); unset one`;
  if (!other || addressesOf(other).join() === addressesOf(used.text).join()) return undefined;
  return `${shown} conflicts with ETCDCTL_ENDPOINTS (${other}); unset one`;
}

/** The servers of a list, regardless of their order and spelling. */
function addressesOf(list: string): string[] {
  try {
    const addresses = parseClientEndpoints(list).map((url) =>
      url.replace(/^https?:\/\/|\/$/gi, "").replace(/^localhost:/, "127.0.0.1:"),
    );
    return [...new Set(addresses)].sort();
  } catch (error) {
    if (error instanceof BadValue) return [list];
    throw error;
  }
}

/** Names no values, because they may be secrets. If a flag decides who logs in, there is no conflict. */
async function loginConflict(line: CommandLine, environment: Environment): Promise<string | undefined> {
  const setting = (name: string): Setting | undefined => {
    const text = line.given(name);
    if (text !== undefined) return text === "" ? undefined : { text, shownAs: `--${name}` };
    const isRead = line.flags.has(name) && (name !== "token-file" || line.syntax === "etcdctl");
    return isRead ? variableOf(name, environment) : undefined;
  };
  const endpoints = setting("endpoints")?.text ?? endpointDefault;
  const usesTls = endpoints.split(",").some((one) => !one.includes("://") || isSecure(one.trim()));
  const [token, user] = ["token-file", "user"].map(setting);
  const [certificate, secret, directory] = usesTls
    ? ["cert", "cluster-secret-file", "certs-dir"].map(setting)
    : [];
  const used = token ?? user ?? certificate ?? secret;
  if (used === undefined || used.shownAs.startsWith("--")) return undefined;
  const conflictWith = (other: Setting | undefined) =>
    other && `${used.shownAs} and ${other.shownAs} both specify a login; remove one`;

  if (used === token) return conflictWith(user ?? secret);
  // A server may require a certificate as well as a password, so only the secret competes with a user.
  if (used === user) return used.text.split(":")[0] === "root" ? undefined : conflictWith(secret);
  if (used === certificate) {
    if (secret !== undefined) return (await isOfRoot(used.text)) ? undefined : conflictWith(secret);
    return directory && resolve(used.text).startsWith(resolve(directory.text) + sep)
      ? undefined
      : conflictWith(directory);
  }
  const ofMember = memberSecretVariable(environment);
  if (ofMember !== undefined && resolve(ofMember.text) !== resolve(used.text)) return conflictWith(ofMember);
  // A member that runs with --secure and its own certificates has both variables.
  const isOfMember = ofMember && environment["KEELSON_PEERS"] && line.given("certs-dir") === undefined;
  return isOfMember ? undefined : conflictWith(directory);
}

async function isOfRoot(certificateFile: string): Promise<boolean> {
  const { readCertificates } = await import("../client/x509/pem");
  // The command reports an unusable file.
  return attempt(() => readCertificates(certificateFile)[0]?.commonName === "root") ?? false;
}
