/** Test certificates, and whether etcd and Keelson must accept each of them. */
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import {
  ecKey,
  edited,
  isCa,
  issue,
  type Issued,
  keyPem,
  localNames,
  newCa,
  newLeaf,
  type Request,
  rsaKey,
} from "./issue";

/** `client`: a client of the client port. `peer`: of the peer port. `server`: a server that the product connects to. */
export type Role = "client" | "peer" | "server";

export interface Case {
  readonly name: string;
  readonly acceptedAs: readonly Role[];
  /** What this case adds to the CA file. No two cases share a CA, so one file serves all. */
  readonly trusted: string;
  readonly cert: string;
  readonly key: string;
  /** The host by which the server is addressed. */
  readonly host: string;
}

const all: readonly Role[] = ["client", "peer", "server"];
const none: readonly Role[] = [];
export const cases: Case[] = [];

/** The reference etcd is built with Go 1.27, whose parser differs from Go 1.26's in these cases. Keelson follows Go 1.26. */
const changedInGo127: Readonly<Record<string, readonly Role[]>> = {
  "an IPv4-mapped IP": none,
  "a second common name as VisibleString": all,
  "a second common name as BIT STRING": all,
};

export type Product = "etcd" | "Keelson";

export function mustAccept(product: Product, { name, acceptedAs }: Case, role: Role): boolean {
  const roles = product === "etcd" ? (changedInGo127[name] ?? acceptedAs) : acceptedAs;
  return roles.includes(role);
}

function add(
  name: string,
  acceptedAs: readonly Role[],
  trusted: readonly Issued[] | string,
  sent: readonly Issued[],
  host = "127.0.0.1",
): void {
  const text = (list: readonly Issued[]): string => list.map(({ pem }) => pem).join("");
  const bundle = typeof trusted === "string" ? trusted : text(trusted);
  cases.push({ name, acceptedAs, trusted: bundle, cert: text(sent), key: keyPem(sent[0]!.key), host });
}

/** A root and a leaf. */
function pair(name: string, acceptedAs: readonly Role[], ca: Request, leaf: Request = {}): void {
  const root = newCa(undefined, ca);
  add(name, acceptedAs, [root], [newLeaf(root, leaf)]);
}

/** A root, an intermediate that the leaf's owner sends, and a leaf. */
function triple(name: string, acceptedAs: readonly Role[], middle: Request, leaf: Request = {}): void {
  const root = newCa();
  const intermediate = newCa(root, middle);
  add(name, acceptedAs, [root], [newLeaf(intermediate, leaf), intermediate]);
}

const having = (...extensions: string[]): Request => ({ extensions });
const expired: Request = { options: ["-days", "-1"] };
const sha1: Request = { options: ["-sha1"] };
const rsa = rsaKey();
const noKeyIds = ["subjectKeyIdentifier=none", "authorityKeyIdentifier=none"];

// Chains and trust anchors.
pair("a leaf of a root", all, {});
add("a leaf of an unknown root", none, [], [newLeaf(newCa())]);
triple("an intermediate that is sent", all, {});
triple("an expired intermediate", none, expired);
pair("an expired root", none, expired);
pair("an expired leaf", none, {}, expired);
for (const [name, acceptedAs, trusted, sent] of [
  ["only the issuing intermediate is trusted", all, ["lower"], []],
  [
    "only the intermediate is trusted, and the whole chain is sent",
    all,
    ["lower"],
    ["lower", "upper", "root"],
  ],
  ["only the upper intermediate is trusted", all, ["upper"], ["lower"]],
  ["the intermediates are in the CA file", all, ["root", "upper", "lower"], []],
  [
    "intermediates out of order, twice, and with a stray one",
    all,
    ["root"],
    ["upper", "stray", "lower", "upper"],
  ],
  ["an intermediate is missing", none, ["root"], ["lower"]],
  ["the root is sent but not trusted", none, [], ["lower", "upper", "root"]],
  ["only the leaf is trusted", all, ["leaf"], []],
] as const) {
  const root = newCa();
  const upper = newCa(root);
  const lower = newCa(upper);
  const made = { root, upper, lower, leaf: newLeaf(lower), stray: newCa() };
  add(
    name,
    acceptedAs,
    trusted.map((one) => made[one]),
    [made.leaf, ...sent.map((one) => made[one])],
  );
}
{
  const own = newLeaf(undefined);
  add("a self-signed leaf that is trusted", all, [own], [own]);
  add("a self-signed leaf that is not trusted", none, [], [newLeaf(undefined)]);
  const twins = [1, 2, 3].map(() => newCa(undefined, { subject: "/CN=twin", extensions: noKeyIds }));
  const [first, second, forged] = twins.map((ca) => newLeaf(ca, having(...noKeyIds)));
  add("the first of two CAs with one subject", all, [twins[0]!], [first!]);
  add("the second of two CAs with one subject", all, [twins[1]!], [second!]);
  add("an untrusted CA with a trusted subject", none, [], [forged!, twins[2]!]);
}
{
  const identity = { subject: "/CN=renewed", key: ecKey() };
  const old = newCa(undefined, { ...identity, ...expired });
  add("an expired root before its renewal", all, [old, newCa(undefined, identity)], [newLeaf(old)]);
}
{
  const [known, identity] = [newCa(), { subject: "/CN=cross-signed", key: ecKey() }];
  const own = newCa(undefined, identity);
  add("a cross-signed root", all, [known], [newLeaf(own), own, newCa(known, identity)]);
}
{
  const identity = { subject: "/CN=reissued", key: ecKey(), extensions: [isCa] };
  add(
    "a self-signed leaf whose earlier issue is trusted",
    none,
    [newLeaf(undefined, identity)],
    [newLeaf(undefined, identity)],
  );
}
{
  const root = newCa();
  const leaf = newLeaf(root);
  add("a stranger's leaf before a valid one", none, [root], [newLeaf(undefined), leaf]);
  const weak = newLeaf(root, having("keyUsage=keyEncipherment"));
  add("a stranger's leaf as the cover of another key", none, [], [newLeaf(undefined), weak]);
}

// Who may sign.
for (const [name, asRoot, extensions] of [
  ["version 1", all, []],
  ["CA:false", none, ["basicConstraints=CA:false"]],
  ["no basic constraints", none, ["keyUsage=keyCertSign"]],
  ["no keyCertSign", none, [isCa, "keyUsage=digitalSignature"]],
] as const) {
  const [own, root] = [issue(undefined, { extensions }), newCa()];
  const intermediate = issue(root, { extensions });
  add(`a root with ${name}`, asRoot, [own], [newLeaf(own)]);
  add(`an intermediate with ${name}`, none, [root], [newLeaf(intermediate), intermediate]);
}
for (const length of [0, 1]) {
  const root = issue(undefined, having(`${isCa},pathlen:${length}`));
  const intermediate = newCa(root);
  const sent = [newLeaf(intermediate), intermediate];
  add(`an intermediate below path length ${length}`, length === 0 ? none : all, [root], sent);
}
pair("a leaf that is a CA", all, {}, having(isCa));

// Keys and signatures.
pair("RSA", all, { key: rsa }, { key: rsa });
pair(
  "RSA-PSS",
  all,
  { key: rsa },
  { options: ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] },
);
pair("RSA with 1024 bits", all, { key: rsaKey(1024) }, { key: rsaKey(1024) });
pair("a root with 512 bits", none, { key: rsaKey(512) });
pair("P-384 with SHA-384", all, { key: ecKey("P-384") }, { key: ecKey("P-384"), options: ["-sha384"] });
pair("P-521 with SHA-512", all, { key: ecKey("P-521") }, { key: ecKey("P-521"), options: ["-sha512"] });
pair(
  "Ed25519",
  all,
  { key: generateKeyPairSync("ed25519").privateKey },
  { key: generateKeyPairSync("ed25519").privateKey },
);
pair("a root that signed itself with SHA-1", all, sha1);
pair("a leaf signed with ECDSA and SHA-1", none, {}, sha1);
pair("a leaf signed with RSA and SHA-1", none, { key: rsa }, sha1);
pair("a leaf signed with MD5", none, { key: rsa }, { options: ["-md5"] });
pair("a leaf signed with SHA-224", none, {}, { options: ["-sha224"] });
triple("an intermediate signed with SHA-1", none, sha1);
pair("serial number 0", all, {}, { options: ["-set_serial", "0"] });
pair("a negative serial number", none, {}, { options: ["-set_serial", "-5"] });

// Key usages and other extensions.
pair("serverAuth only", ["server"], {}, having("extendedKeyUsage=serverAuth"));
pair("clientAuth only", ["client", "peer"], {}, having("extendedKeyUsage=clientAuth"));
pair("anyExtendedKeyUsage", all, {}, having("extendedKeyUsage=anyExtendedKeyUsage"));
pair("codeSigning only", none, {}, having("extendedKeyUsage=codeSigning"));
pair("a root for clientAuth only", ["client", "peer"], having("extendedKeyUsage=clientAuth"));
triple("an intermediate for serverAuth only", ["server"], having("extendedKeyUsage=serverAuth"));
triple("an intermediate with anyExtendedKeyUsage", all, having("extendedKeyUsage=anyExtendedKeyUsage"));
pair("a Netscape type for e-mail", all, {}, having("nsCertType=email"));
pair("an unknown extension", all, {}, having("1.2.3.4=DER:0500"));
pair("an unknown critical extension", none, {}, having("1.2.3.4=critical,DER:0500"));
pair("a root with an unknown critical extension", none, having("1.2.3.4=critical,DER:0500"));
pair("a critical subject key id", none, {}, having("subjectKeyIdentifier=critical,hash"));
pair("a wrong authority key id", all, {}, having("authorityKeyIdentifier=DER:30068004deadbeef"));

// Name constraints. The leaf is for localhost and 127.0.0.1.
for (const [constraints, acceptedAs] of [
  ["critical,permitted;IP:127.0.0.0/255.0.0.0", all],
  ["critical,permitted;IP:10.0.0.0/255.0.0.0", none],
  ["critical,excluded;IP:127.0.0.0/255.255.255.0", none],
  ["critical,excluded;IP:10.0.0.0/255.0.0.0", all],
  ["critical,permitted;IP:fd00::/ff00::", none],
  ["critical,permitted;DNS:LOCALHOST", all],
  ["critical,permitted;DNS:.localhost", none],
  ["critical,permitted;DNS:host", none],
  ["excluded;DNS:localhost", none],
  ["critical,permitted;email:example.test", all],
  ["permitted;RID:1.2.3", all],
  ["critical,permitted;RID:1.2.3", none],
] as const) {
  pair(`a root with ${constraints}`, acceptedAs, having(`nameConstraints=${constraints}`));
}
triple(
  "an intermediate that excludes the address",
  none,
  having("nameConstraints=excluded;IP:127.0.0.1/255.255.255.255"),
);
for (const [constraints, name, acceptedAs] of [
  ["permitted;DNS:example.test", "DNS:*.db.example.test", all],
  ["excluded;DNS:a.example.test", "DNS:*.example.test", none],
  ["permitted;URI:.example.test", "URI:spiffe://db.example.test/etcd", all],
  ["permitted;URI:.example.test", "URI:spiffe://other.test/etcd", none],
  ["permitted;DNS:example.test", "URI:urn:example:etcd", none],
  ["permitted;email:ops@example.test", "email:ops@EXAMPLE.test", all],
  ["permitted;email:example.test", "email:ops@other.test", none],
] as const) {
  const root = newCa(undefined, having(`nameConstraints=critical,${constraints}`));
  const leaf = issue(root, having(`subjectAltName=IP:127.0.0.1,${name}`));
  add(`${name} below ${constraints}`, acceptedAs, [root], [leaf]);
}

// Policies.
const explicit = "policyConstraints=critical,requireExplicitPolicy:0";
const policy = (id: string): string => `certificatePolicies=${id}`;
triple("an explicit policy that is met", all, having(explicit, policy("1.2.3")), having(policy("1.2.3")));
triple("an explicit policy that is missing", none, having(explicit, policy("1.2.3")));
triple(
  "another policy than the explicit one",
  none,
  having(explicit, policy("1.2.3")),
  having(policy("1.2.4")),
);
triple("another policy, and none required", all, having(policy("1.2.3")), having(policy("1.2.4")));
triple(
  "a mapped policy",
  all,
  having(explicit, policy("1.2.3"), "policyMappings=1.2.3:1.2.4"),
  having(policy("1.2.4")),
);
triple("anyPolicy", all, having(explicit, policy("1.2.3")), having(policy("2.5.29.32.0")));
triple(
  "an inhibited anyPolicy",
  none,
  having(explicit, policy("1.2.3"), "inhibitAnyPolicy=0"),
  having(policy("2.5.29.32.0")),
);

// Names. The peer port checks the address that a member connects from, unless its certificate has no names.
for (const [name, host, acceptedAs, request] of [
  [
    "the host only in the common name",
    "localhost",
    ["client", "peer"],
    { subject: "/CN=localhost", extensions: ["keyUsage=digitalSignature"] },
  ],
  ["a version 1 leaf", "localhost", ["client", "peer"], { subject: "/CN=localhost" }],
  ["a DNS name, addressed by name", "localhost", all, having("subjectAltName=DNS:localhost")],
  ["a DNS name, addressed by IP", "127.0.0.1", ["client", "peer"], having("subjectAltName=DNS:localhost")],
  ["an IP, addressed by name", "localhost", ["client", "peer"], having("subjectAltName=IP:127.0.0.1")],
  ["another IP", "127.0.0.1", ["client"], having("subjectAltName=IP:127.0.0.2")],
  ["an IPv4-mapped IP", "127.0.0.1", all, having("subjectAltName=IP:::ffff:127.0.0.1")],
  ["an IP written as a DNS name", "127.0.0.1", ["client", "peer"], having("subjectAltName=DNS:127.0.0.1")],
  [
    "an empty subject and critical names",
    "127.0.0.1",
    all,
    { subject: "/", extensions: [localNames.replace("=", "=critical,")] },
  ],
] as const) {
  const root = newCa();
  add(name, acceptedAs, [root], [issue(root, request)], host);
}

// The CA file as people save it.
for (const [name, edit] of Object.entries({
  "Windows line ends": (pem) => pem.replaceAll("\n", "\r\n"),
  "text and a Latin-1 name before it": (pem) => `Bag Attributes\n    friendlyName: M\u00fcller\n${pem}`,
  "spaces at the line ends": (pem) => pem.replaceAll("\n", "  \n"),
  "one long line": (pem) => pem.replaceAll(/(?<!-)\n(?!-|$)/g, ""),
  "a header": (pem) => pem.replace("-\n", "-\nComment: ours\n\n"),
  "the old label": (pem) => pem.replaceAll("CERTIFICATE", "X509 CERTIFICATE"),
  "a truncated block before it": (pem) => `-----BEGIN CERTIFICATE-----\nMIIB\n${pem}`,
} satisfies Record<string, (pem: string) => string>)) {
  const root = newCa();
  add(`a CA file with ${name}`, all, edit(root.pem), [newLeaf(root)]);
}
for (const [name, edit] of Object.entries({
  "a BEGIN line that is commented out": (pem) => `#${pem}`,
  "an indented BEGIN line": (pem) => ` ${pem}`,
  "an indented END line": (pem) => pem.replace("-----END", " $&"),
  "text after the END marker": (pem) => pem.replace(/\n$/, " old\n"),
  "too much base64 padding": (pem) => pem.replace("-----END", "=\n$&"),
} satisfies Record<string, (pem: string) => string>)) {
  const root = newCa();
  add(`a CA file with ${name}`, none, edit(root.pem), [newLeaf(root)]);
}

// Certificates that Go 1.26's parser rejects.
for (const [type, tag, acceptedAs] of [
  ["PrintableString", 0x13, all],
  ["TeletexString", 0x14, all],
  ["VisibleString", 0x1a, none],
  ["BIT STRING", 0x03, none],
  ["NumericString with letters", 0x12, none],
] as const) {
  const root = newCa();
  const leaf = newLeaf(root, { subject: "/CN=root/CN=four" });
  const text = tag === 0x03 ? "\0our" : "four";
  const edit = (bytes: string): string =>
    bytes.replace("\x0c\x04four", `${String.fromCharCode(tag)}\x04${text}`);
  add(`a second common name as ${type}`, acceptedAs, [root], [edited(leaf, root, edit)]);
}
for (const constraint of [
  "DNS:example.test.",
  "IP:10.0.0.0/255.0.255.0",
  "email:a..b@example.test",
  "URI:10.0.0.1",
])
  triple(`the malformed exclusion ${constraint}`, none, having(`nameConstraints=excluded;${constraint}`));
for (const [uri, acceptedAs] of [
  ["spiffe://user@example.test:1/a%20b?c", all],
  ["https://[::1]:1/", all],
  ["spiffe://example.test./a", none],
  ["spiffe://example.test:port/a", none],
  ["spiffe://example.test/%zz", none],
  ["://example.test", none],
] as const) {
  const root = newCa();
  add(`the URI ${uri}`, acceptedAs, [root], [issue(root, having(`${localNames},URI:${uri}`))]);
}
for (const [bytes, acceptedAs] of [
  [1024, all],
  [1025, none],
] as const) {
  // Generating such a key takes too long, so it is in a certificate that is sent but not needed.
  const n = Buffer.alloc(bytes, 0xff).toString("base64url");
  const key = createPublicKey({ format: "jwk", key: { kty: "RSA", n, e: "AQAB" } });
  const root = newCa();
  add(`an RSA key of ${8 * bytes} bits`, acceptedAs, [root], [newLeaf(root), newCa(root, { key })]);
}
