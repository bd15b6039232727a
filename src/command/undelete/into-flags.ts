/** `--into` and its credential flags. They are separate from the standby's, so that neither gets the other's login. */
import type { ClientOptions } from "../../client/grpc-client";
import { BadUsage } from "../../config/bad-usage";
import { clientTlsFlags, connectionFlags, readConnection, tokenFileFlag } from "../connection-flags";
import { flag, inGroup, nonEmpty, type ValuesOf } from "../framework/flag";
import type { FlagNames } from "../../client/flag-names";

const credentialFlags = {
  "into-cacert": flag(clientTlsFlags.cacert.type, "CA certificate used to verify the source"),
  "into-cert": flag(clientTlsFlags.cert.type, "client certificate for the source"),
  "into-key": flag(clientTlsFlags.key.type, "private key of that certificate"),
  "into-certs-dir": flag(
    clientTlsFlags["certs-dir"].type,
    "directory with the source's CA, a client certificate and its key",
  ),
  "into-cluster-secret-file": flag(
    clientTlsFlags["cluster-secret-file"].type,
    "secret of a source that runs with --secure; logs in as root",
  ),
  "into-insecure-skip-tls-verify": flag(
    clientTlsFlags["insecure-skip-tls-verify"].type,
    "skip verification of the source's certificate",
  ),
  "into-user": flag(
    connectionFlags.user.type,
    "user of the source; prompts for the password if it is omitted",
  ),
  "into-password": flag(connectionFlags.password.type, "password; if set, --into-user is only the user name"),
  "into-token-file": flag(tokenFileFlag.type, "file containing an identity provider's token for the source"),
};

export const intoFlags = inGroup("From a standby into its source", {
  into: flag(
    nonEmpty("url"),
    "create the keys in the standby's source, at this endpoint; only the --into-* credentials are sent there",
  ),
  ...credentialFlags,
});

export const intoCredentialNames = Object.keys(credentialFlags);

/** Messages about this connection must not name flags such as `--cacert`, which are the standby's. */
const flagNames: FlagNames = {
  endpoints: "--into",
  cacert: "--into-cacert",
  cert: "--into-cert",
  key: "--into-key",
  "certs-dir": "--into-certs-dir",
  "cluster-secret-file": "--into-cluster-secret-file",
  user: "--into-user",
  password: "--into-password",
  "token-file": "--into-token-file",
};

/** Reads no environment variables, because those are the standby's. May prompt for a password. */
export async function intoConnection(
  flags: ValuesOf<typeof intoFlags> & { readonly dialTimeout: string | undefined },
  say: (line: string) => void,
): Promise<ClientOptions> {
  // The client would switch to another endpoint by itself, and that one has not been checked.
  if (flags.into!.includes(",")) throw new BadUsage("--into: specify only one endpoint of the source");
  const connection = {
    endpoints: flags.into,
    cacert: flags.intoCacert,
    cert: flags.intoCert,
    key: flags.intoKey,
    certsDir: flags.intoCertsDir,
    clusterSecretFile: flags.intoClusterSecretFile,
    insecureSkipTlsVerify: flags.intoInsecureSkipTlsVerify,
    user: flags.intoUser,
    password: flags.intoPassword,
    tokenFile: flags.intoTokenFile,
    dialTimeout: flags.dialTimeout,
    flagNames,
  };
  return readConnection(connection, {}, say, "Password for the source: ");
}
