/** Derives a server's TLS settings from `--certs-dir`. Settings that the user gave take precedence. */
import { type MemberPaths, memberPathsIn, requireFile } from "./certs-dir";
import type { FlagName } from "./flags";
import { BadUsage, inPlace, parseSetting, type Settings } from "./settings";

/** Adds the derived settings. Without `--certs-dir`, returns the settings unchanged. */
export function withCertsDir(settings: Settings, managedName: string): Settings {
  const directory = settings.byFlag.get("certs-dir");
  if (!directory?.text) return settings;
  const byFlag = new Map(settings.byFlag);
  const given = (name: FlagName): string => settings.byFlag.get(name)?.text ?? "";
  const isOn = (name: FlagName, otherwise: boolean): boolean =>
    given(name) === "" ? otherwise : parseSetting(name, settings.byFlag.get(name)!) === true;
  const derive = (name: FlagName, text: () => string): void => {
    if (given(name) === "")
      byFlag.set(name, { text: inPlace(directory.shownAs, text), shownAs: directory.shownAs });
  };
  const isManaged = given("peers") !== "";
  const name = given("name") || (isManaged ? managedName : "default");
  let found: MemberPaths | undefined;
  const paths = (): MemberPaths =>
    (found ??= memberPathsIn(directory.text, {
      name,
      acceptsOnlyMember: !isManaged && given("name") === "",
    }));
  const deriveFile = (flag: FlagName, path: () => string, alternative = ""): void =>
    derive(flag, () => requireFile(path(), `add it, or set --${flag}${alternative}`));

  for (const [kind, prefix] of [
    ["client", ""],
    ["peer", "peer-"],
  ] as const) {
    // A certificate and its key always come from the same place.
    if (given(`${prefix}cert-file`) || given(`${prefix}key-file`) || isOn(`${prefix}auto-tls`, false))
      continue;
    deriveFile(`${prefix}cert-file`, () => paths()[kind].certFile);
    deriveFile(`${prefix}key-file`, () => paths()[kind].keyFile);
  }
  // A trusted CA makes certificates mandatory, as in etcd, so it is left out for clients that only have passwords.
  if (isOn("client-cert-auth", true)) {
    const alternative = ", or --client-cert-auth=false if clients have no certificates";
    deriveFile("trusted-ca-file", () => paths().client.caFile, alternative);
    derive("client-cert-auth", () => "true");
  } else if (given("join") !== "" && given("trusted-ca-file") === "") {
    deriveFile("cacert", () => paths().client.caFile);
  }
  if (!isOn("peer-auto-tls", false)) deriveFile("peer-trusted-ca-file", () => paths().peer.caFile);

  // The default URLs are http, with which the certificates would have no effect.
  if (isOn("secure", false)) return { ...settings, byFlag };
  derive("listen-client-urls", () => "https://localhost:2379");
  const listen = byFlag.get("listen-client-urls")!;
  if (isOn("client-cert-auth", true) && !/\b(?:https|unixs):/i.test(listen.text)) {
    throw new BadUsage(
      `${listen.shownAs} has no https URL, so clients could connect without a certificate from ${directory.shownAs}; use ` +
        "https, or set --client-cert-auth=false if only peers use TLS",
    );
  }
  if (!isManaged) derive("listen-peer-urls", () => "https://localhost:2380");
  return { ...settings, byFlag };
}
