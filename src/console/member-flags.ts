/** The flags that a new member needs to fit into this cluster, derived from the settings of this member. */
import { dirname, join } from "node:path";
import type { ClusterView } from "../service/status/cluster-status";
import {
  inheritedSettings,
  isCredentialFile,
  type Setting,
  splitAtName,
} from "../service/deployment/settings";
import { shellQuoted } from "./components/values";
import type { StoreAccess } from "./page";

/** The member whose settings are copied. */
export interface Model {
  readonly name: string;
  readonly settings: readonly Setting[];
}

export function modelOf(view: ClusterView, { services, call }: StoreAccess): Model {
  const name = view.members.find(({ id }) => id === view.self)?.name ?? "";
  return { name, settings: services.status.ownSettings(call) };
}

export const isSecure = (url: string): boolean => url.startsWith("https:");
const valueOf = ({ settings }: Model, flag: string): string | undefined =>
  settings.find(({ name }) => name === flag)?.value;

/** The flags for a member's start command, one line per setting. */
export function memberFlags(model: Model, name: string, clientUrl: string, peerUrl: string): string[] {
  const lines = inheritedSettings(model.settings).map(({ name: flag, value }) => {
    if (value === "true") return `--${flag}`;
    if (value === "false") return `--${flag}=false`;
    return `--${flag} ${shellQuoted(isCredentialFile(flag) ? splitAtName(value, model.name).join(name) : value)}`;
  });
  // Where this member has no certificate to go by, the files are where `keelson certs` puts them.
  for (const [url, prefix, pair] of [
    [clientUrl, "", "server"],
    [peerUrl, "peer-", "peer"],
  ] as const) {
    const hasOwn =
      valueOf(model, `${prefix}cert-file`) !== undefined || valueOf(model, `${prefix}auto-tls`) === "true";
    if (!isSecure(url) || hasOwn) continue;
    const files = { cert: `${pair}.crt`, key: `${pair}.key`, "trusted-ca": `${prefix}ca.crt` };
    for (const [flag, file] of Object.entries(files)) {
      lines.push(`--${prefix}${flag}-file ${shellQuoted(`certs/${name}/${file}`)}`);
    }
  }
  return lines;
}

/** The flags with which `--join` authenticates as root, and a sentence that says which files they need. */
export function joinLogin(model: Model, rootHasPassword: boolean): { flags: string; needs: string } {
  if (rootHasPassword) {
    return {
      flags: "--join-user root --join-password-file root.password",
      needs:
        "Save the root user's password in root.password; you can delete the file after the member has joined.",
    };
  }
  if (valueOf(model, "client-cert-auth") !== "true") {
    return {
      flags: "--join-user USER --join-password-file user.password",
      needs: "Replace USER with a user who has the root role, and save their password in user.password.",
    };
  }
  // `keelson certs` keeps client certificates next to the members' folders.
  const own = valueOf(model, "cert-file") ?? "";
  const folder = `/${own}`.endsWith(`/${model.name}/server.crt`) ? dirname(dirname(own)) : ".";
  const [cert, key] = ["root.crt", "root.key"].map((file) => shellQuoted(join(folder, file)));
  return {
    flags: `--cert ${cert} --key ${key}`,
    needs: "--cert and --key specify the root user's client certificate.",
  };
}

/** What to do about certificates before the command is run. Empty if the cluster uses no certificate files. */
export function certificateAdvice(model: Model): string {
  if ((valueOf(model, "cert-file") ?? valueOf(model, "peer-cert-file")) === undefined) return "";
  const list = ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"].find((flag) => valueOf(model, flag));
  const allow = list === undefined ? "" : ` Its peer certificate must match --${list} on all members.`;
  return `First issue the new member's certificates, for example with "keelson certs NAME=ADDRESS".${allow}`;
}
