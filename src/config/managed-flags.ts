/**
 * Reads the flags of managed mode. All members have the same command line, so the settings that differ between them
 * are derived from the data directory, the host name and `--peers`.
 */
import type { FlagName, FlagValues } from "./flags";
import { GivenSettings } from "./given-settings";
import {
  refuseCommandVariables,
  refuseFirstStartFlags,
  refuseForcingEveryMember,
  refuseManagedOnlyFlags,
  refuseZeroLearners,
} from "./rules/managed-mode";
import {
  isForcedMember,
  type Machine,
  type MemberNames,
  memberNamesOf,
  refuseLongName,
} from "./rules/managed-name";
import {
  advertisedAt,
  advertisedHostOf,
  defaultAdvertisedPeerUrls,
  defaultListenPeerUrl,
  peerEntryOf,
  refuseTooManyPeerUrls,
  refuseUnfixedPeerPort,
  secureListenClientUrl,
} from "./rules/managed-urls";
import { clusterSizeOf, peerSourcesOf, warnOfRepeatedPeers, warnOfTooManyPeers } from "./rules/peer-list";
import { isUnspecified, type ManagedOptions, type PeerSource } from "./server-options";
import type { Setting, Settings } from "./settings";
import { nameOfHost } from "./stored-member";

/** Adds the derived settings. Without `--peers`, returns the settings unchanged. */
export function withManagedDefaults(
  settings: Settings,
  machine: Machine,
  warnings: string[],
): { readonly settings: Settings; readonly managed: ManagedOptions | undefined } {
  const given = new GivenSettings(settings);
  const isSecure = given.has("secure") && given.value("secure");
  if (!given.has("peers")) {
    refuseCommandVariables(given, isSecure);
    refuseManagedOnlyFlags(given, isSecure);
    return { settings, managed: undefined };
  }
  refuseFirstStartFlags(given);
  refuseForcingEveryMember(given);
  refuseZeroLearners(given);
  const names = memberNamesOf(given, machine);
  const { name, machineName } = names;
  refuseLongName(given, name);
  const clusterSize = clusterSizeOf(given);
  const peers = peerSourcesOf(given, clusterSize, isSecure);
  warnOfRepeatedPeers(given, clusterSize, warnings);
  warnOfTooManyPeers(clusterSize, warnings);

  const derived = new DerivedSettings(settings);
  derived.setDefault("name", name, name === nameOfHost(machine.hostName) ? "host name" : "data directory");
  const listenEntry = peerEntryOf(peers, machineName) ?? peerEntryOf(peers, name);
  derived.setDefault("listen-peer-urls", defaultListenPeerUrl(peers, listenEntry), "--peers");
  if (isSecure) derived.setDefault("listen-client-urls", secureListenClientUrl, "--secure");
  if (isForcedMember(given, names)) derived.override("force-new-cluster", "true", "--force-new-cluster-on");
  const { findsPeerUrls, findsClientUrls } = deriveAdvertisedUrls(given, derived, peers, names);
  return {
    settings: derived.settings,
    managed: {
      peers,
      clusterSize,
      secretFile: given.value("cluster-secret-file") || undefined,
      isSecure,
      findsPeerUrls,
      findsClientUrls,
      machineName,
      storedPeerUrl: machine.stored?.peerUrl,
    },
  };
}

/** Derives the advertised URLs from the listeners, and returns which of them are provisional until the member starts. */
function deriveAdvertisedUrls(
  given: GivenSettings,
  derived: DerivedSettings,
  peers: readonly PeerSource[],
  { machineName, hostName }: MemberNames,
): Pick<ManagedOptions, "findsPeerUrls" | "findsClientUrls"> {
  const listenPeer = derived.value("listen-peer-urls");
  const listenClient = derived.value("listen-client-urls");
  refuseUnfixedPeerPort(given, listenPeer);
  const findsPeerUrls = !given.has("initial-advertise-peer-urls");
  const [givenPeerUrl] = findsPeerUrls ? [] : given.value("initial-advertise-peer-urls");
  const own = peerEntryOf(peers, machineName);
  const host = advertisedHostOf({ own, givenPeerUrl, peers, listenPeer, hostName });
  const source = own === undefined ? "host name" : "--peers";
  const peerUrls = defaultAdvertisedPeerUrls(own, host, listenPeer);
  derived.setDefault("initial-advertise-peer-urls", peerUrls.join(), source);
  refuseTooManyPeerUrls(given, derived.value("initial-advertise-peer-urls"));
  // Client listeners without a wildcard address are advertised as they are, as without --peers.
  const needsClientUrls = !given.has("advertise-client-urls") && listenClient.some(isUnspecified);
  if (needsClientUrls)
    derived.setDefault("advertise-client-urls", advertisedAt(host, listenClient).join(), source);
  return { findsPeerUrls, findsClientUrls: findsPeerUrls && needsClientUrls };
}

/** A copy of the user's settings, to which derived ones are added. `--check` shows each with its source. */
class DerivedSettings {
  readonly settings: Settings;
  readonly #byFlag: Map<FlagName, Setting>;

  constructor(given: Settings) {
    this.#byFlag = new Map(given.byFlag);
    this.settings = { ...given, byFlag: this.#byFlag };
  }

  /** The user's setting takes precedence, unless it is empty. */
  setDefault(name: FlagName, text: string, source: string): void {
    if (!this.#byFlag.get(name)?.text) this.override(name, text, source);
  }

  override(name: FlagName, text: string, source: string): void {
    this.#byFlag.set(name, { text, shownAs: source });
  }

  value<Name extends FlagName>(name: Name): FlagValues[Name] {
    return new GivenSettings(this.settings).value(name);
  }
}
