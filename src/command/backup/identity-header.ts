/** Sends the keys of `--identity` to the member that decrypts a backup. */
import { identityText } from "../../base/crypto/age/keys";
import { isLoopbackHost } from "../../base/net/loopback";
import type { Remote } from "../inspect/remote";
import { identitiesOf, type IdentityFlags } from "../snapshot/age-files";

export function identityHeaders(
  flags: IdentityFlags,
  { options }: Remote,
  say: (line: string) => void,
): Record<string, string> {
  const identities = identitiesOf(flags);
  if (identities.length === 0) return {};
  if (options.endpoints.some((url) => url.startsWith("http:") && !isLoopbackHost(new URL(url).hostname)))
    say("warning: the identity is sent to the member without TLS");
  return { "keelson-identity": identities.map(identityText).join(",") };
}
