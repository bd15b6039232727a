/** The text for the line `# @TLS@` in the files of `systemd` and `local`. */

/** "certificates" is only for directories that were created with certificate files, whose members must keep them. */
export type TlsSetup = "secure" | "certificates";

export const tlsLines = {
  systemd: {
    secure: `# TLS and authentication. The members derive their CAs from the cluster secret, and renew their own certificates.
KEELSON_SECURE=true
# Further names for the certificates, such as a load balancer's:
#KEELSON_TLS_SAN=keelson.example.com`,
    certificates: `KEELSON_CERTS_DIR=/etc/keelson/certs
# Clients log in with a password. Remove this line to require client certificates.
KEELSON_CLIENT_CERT_AUTH=false`,
  },
  local: {
    secure: `# TLS and authentication. The members derive their CAs from the cluster secret, and renew their own certificates.
secure: true
cluster-secret-file: "@DIRECTORY@/secrets/cluster-secret"`,
    certificates: `certs-dir: "@DIRECTORY@/secrets/certs"
# Clients log in with a password. Remove this line to require client certificates.
client-cert-auth: false`,
  },
} as const satisfies Record<string, Record<TlsSetup, string>>;
