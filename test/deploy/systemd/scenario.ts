/** Draws a member, its files and a series of installer runs from a seed. The result consists of shell commands. */
import { generateIdentity } from "../../../src/base/crypto/age/keys";
import { SeededRng } from "../../../src/base/rng";
import { shellQuoted } from "../../../src/base/text/shell-words";
import { pick } from "../../faults/everything/draw";
import { gateway } from "../containers/network";
import { asAdmin, failingFlags } from "./installing";

/** Encrypted data requires one for its backups. */
const { recipient } = generateIdentity();

/** Has one valid file of each kind. */
export const stock = "/var/stock";
export const bucketPort = 9000;

type Flags = Record<string, string>;

export interface Stage {
  readonly preparation: string;
  readonly flags: string;
  /** The original of each setting whose file is to be renewed afterwards. */
  readonly renewed: Flags;
}

export interface Run extends Stage {
  readonly outcome: "installed" | "refused" | "returned";
  /** The words before the command that kill it at some point. */
  readonly interruption: string | undefined;
}

const kmsSocket = (key: string) => `unix:///srv/kms/${key}.sock`;

export const stockScript = `mkdir ${stock} /srv/{kms,disk,private}; mount -t tmpfs -o mode=755 tmpfs /srv/disk; chmod 700 /srv/private
  (cd ${stock}; keelson certs db-1 --client root; cp certs/*ca.crt certs/root.* certs/db-1/{server,peer}.* .
  for name in secret a.key b.key token web.password jwt.key; do keelson keygen $name; done
  keelson keygen --age identity; grep -o 'age1.*' identity > recipients; : > empty; : > index
  printf '[default]\\naws_access_key_id=a\\naws_secret_access_key=b\\n' > aws
  printf '[ca]\\ndefault_ca=ca\\ndatabase=index\\ndefault_md=sha256\\n' > ca.cnf
  for ca in ca peer-ca; do openssl ca -config ca.cnf -gencrl -crldays 99 -keyfile certs/$ca.key -cert $ca.crt -out $ca.crl; done
  mkdir setup; cp web.password setup; echo 'users: [{name: web, passwordFile: web.password}]' > setup/apply.yaml)`;

export function scenarioOf(seed: number) {
  const rng = new SeededRng(seed);
  const one = <Item>(...items: Item[]): Item => pick(rng, items);
  const mode = one("secure", "certs-dir", "static");
  const user = one("root", "admin");
  const beginning = one("running", "running", "running", "stopped", "new");
  let lines: string[] = [];
  let count = 0;
  /** Until the member runs, its user must be able to use everything. */
  let isFirst = true;

  function directory(parents: string[], owner = user): string {
    const path = `${one(...parents)}/${one("d", "d", "a b")}${++count}`;
    lines.push(`install -d -o ${owner} '${path}'`);
    return path;
  }
  function maybeLinked(path: string, parents: string[]): string {
    if (rng.below(3) > 0) return path;
    const link = `${one(...parents)}/link${++count}`;
    lines.push(`ln -s "$(realpath '${path}')" ${link}`);
    return link;
  }
  const [hidden, visible] = [
    [".", "/home/admin", "/var/tmp"],
    ["/srv", "/srv/disk"],
  ] as [string[], string[]];
  const anywhere = [...hidden, ...visible];
  function file(name: string, as = name, parents = anywhere): string {
    const path = `${directory(isFirst || parents !== anywhere ? parents : [...parents, "/srv/private"])}/${as}`;
    const owner = isFirst ? user : one("root", "admin", "2379", "1234");
    lines.push(
      `cp -r ${stock}/${name} '${path}'; chown -R ${owner} '${path}'; chmod -R ${one("go=", "go=rX")} '${path}'`,
    );
    return maybeLinked(path, parents);
  }
  /** A directory that the member writes to belongs to whoever runs it then. */
  const output = (): string =>
    maybeLinked(directory([...visible, "/var/backups"], isFirst && beginning !== "new" ? user : "2379"), [
      "/srv",
    ]);
  const pair = (prefix: string, name: string): Flags => ({
    [`${prefix}cert-file`]: file(`${name}.crt`, one("tls.crt", "tls.pem")),
    [`${prefix}key-file`]: file(`${name}.key`, one("tls.key", "tls.pem")),
  });
  function masterKey(prefix: string, key: string, kind: string): Flags {
    if (kind === "kms") {
      lines.push(`if [ ! -e /srv/kms/${key}.sock ]; then echo '{"keyIds":["${key}"]}' > /srv/kms/${key}.json
        (umask 0; kms-plugin ${kmsSocket(key)} /srv/kms/${key}.json &>/dev/null &); until [ -e /srv/kms/${key}.sock ]; do sleep .1; done; fi`);
      return { [`${prefix}kms-endpoint`]: kmsSocket(key) };
    }
    if (kind === "file")
      return { [`${prefix}key-file`]: file(`${key}.key`, "master.key", [...hidden, "/srv"]) };
    lines.push(`install -m 644 ${stock}/${key}.key /srv/disk/`);
    return { [`${prefix}key-command`]: `cat /srv/disk/${key}.key` };
  }
  function socket(): string {
    lines.push(`install -d -m 1777 /srv/run${++count}`);
    return `unix:///srv/run${count}/k.sock`;
  }

  const transport = (): Flags =>
    ({
      secure: () => ({ "cluster-secret-file": file("secret"), secure: "true" }),
      "certs-dir": () => ({ "certs-dir": file(one("certs", "certs/db-1"), "certs") }),
      static: () => ({
        ...pair("", "server"),
        ...pair("peer-", "peer"),
        "trusted-ca-file": file("ca.crt"),
        "peer-trusted-ca-file": file("peer-ca.crt", "ca.crt"),
      }),
    })[mode]!();
  const bucket = (): Flags => ({
    "backup-to": `s3://backups/${seed}-${++count}`,
    "s3-endpoint": `http://${gateway}:${bucketPort}`,
    "s3-credentials-file": file("aws"),
  });
  const backups = (): Flags => (rng.below(4) === 0 ? bucket() : { "backup-to": output() });
  const restoreFlag =
    mode === "static" ? "restore-from" : one("restore-from", "restore-from-file", "prevent-empty-start");
  const optional: (() => Flags)[] = [
    () => ({ "apply-file": `${file("setup")}/apply.yaml` }),
    // Without --standby-of the member stays writable, but the installer still provides the file.
    () => {
      const token = file("token");
      return { "admin-token-file": token, "standby-password-file": token };
    },
    () => ({ "auth-token": `jwt,sign-method=HS256,priv-key=${file("jwt.key")}` }),
    () => ({ "backup-recipients-file": file("recipients"), "restore-identity-file": file("identity") }),
    () => ({ "log-outputs": `stderr,${output()}/keelson.log` }),
    () => ({ "audit-log": `${output()}/audit.log` }),
    // No collector listens there, which must not stop the installer or the member.
    () => ({
      "listen-metrics-urls": socket(),
      "enable-distributed-tracing": "true",
      "distributed-tracing-address": "unix:///srv/otlp.sock",
    }),
    () => (isFirst ? {} : { [restoreFlag]: restoreFlag.endsWith("file") ? file("empty") : output() }),
  ];
  if (mode === "static")
    optional.push(
      () => ({ ...pair("client-", "root"), ...pair("peer-client-", "peer") }),
      () => ({ "client-crl-file": file("ca.crl"), "peer-crl-file": file("peer-ca.crl") }),
      () => ({
        "listen-client-urls": `https://0.0.0.0:2379,${socket()}`,
        "listen-peer-urls": `https://0.0.0.0:2380,${socket()}`,
      }),
      () => ({ "listen-client-http-urls": `https://0.0.0.0:2378,${socket()}` }),
      // A member that has data ignores these.
      () =>
        isFirst
          ? {}
          : {
              join: "https://db-1:1",
              "join-user": "web",
              "join-password-file": file("web.password"),
              cacert: file("ca.crt"),
              cert: file("root.crt"),
              key: file("root.key"),
            },
    );
  const some = (makers: (() => Flags)[]): Flags =>
    Object.assign({}, ...makers.filter(() => rng.below(3) === 0).map((make) => make()));

  function dataDirectories(): Flags {
    const [parent, log] = [one(...anywhere), one("inside", "inside", "linked", "separate", "nested")];
    const data = directory([parent]);
    const isUsed = beginning !== "new";
    if (isUsed && visible.includes(parent) && rng.below(2) === 0)
      lines.push(`install -d -o 26 '${data}/foreign'`);
    if (isUsed && log === "linked") lines.push(`ln -s '${directory(visible)}' '${data}/log'`);
    const path = maybeLinked(data, anywhere);
    const wal =
      log === "separate"
        ? maybeLinked(directory(anywhere), anywhere)
        : log === "nested"
          ? `${path}/raft`
          : undefined;
    return { "data-dir": path, ...(wal && { "wal-dir": wal }) };
  }

  const used = new Set<string>();
  function stage(flags: Flags, inFile = false): Stage {
    const path = `${directory(anywhere)}/keelson.yaml`;
    if (inFile) lines.push(`echo ${shellQuoted(JSON.stringify(flags))} > '${path}'`);
    const given = inFile ? { "config-file": path } : flags;
    for (const [name, value] of Object.entries({ ...flags, ...given }))
      if (value.includes("/") && !/^(?:https|s3):[^,]*$/.test(value)) used.add(name);
    const preparation = lines.join("\n");
    lines = [];
    const renewed = Object.fromEntries(
      Object.entries(flags).filter(([name]) => /^(?!encryption|cluster|restore).*-file$/.test(name)),
    );
    return {
      preparation,
      renewed,
      flags: Object.entries(given)
        .map(([name, value]) => `--${name}=${shellQuoted(value)}`)
        .join(" "),
    };
  }

  const keyKind = one("none", "file", "file", "command", "kms");
  const directories = dataDirectories();
  const first = stage(
    {
      name: "db-1",
      "bcrypt-cost": "4",
      "listen-client-urls": "https://0.0.0.0:2379",
      ...(mode === "static"
        ? {
            "listen-peer-urls": "https://0.0.0.0:2380",
            "initial-advertise-peer-urls": "https://db-1:2380",
            "advertise-client-urls": "https://db-1:2379",
          }
        : { peers: "db-1", "cluster-size": "1" }),
      "backup-schedule": "1h",
      "backup-log-interval": "1s",
      ...directories,
      ...transport(),
      ...backups(),
      ...(keyKind !== "none" && { ...masterKey("encryption-", "a", keyKind), "backup-recipient": recipient }),
      ...some(optional),
    },
    mode !== "static" && rng.below(4) === 0,
  );
  isFirst = false;

  const obstacles: (() => Flags)[] = [
    () => ({ "log-outputs": `${directory(anywhere, "1234")}/keelson.log` }),
    () => ({ "backup-to": directory(anywhere, "1234") }),
    () => ({ ...bucket(), "s3-credentials-file": file("empty") }),
    () => ({ "auth-token": `jwt,sign-method=RS256,priv-key=${file("token")}` }),
    () => ({ "admin-token-file": "/srv/missing" }),
    () => ({
      "encryption-key-file": "",
      "encryption-kms-endpoint": "",
      "encryption-key-command": `cat '${file("a.key", "a.key", hidden)}'`,
    }),
  ];
  const killAt = (calls: string, most: number) =>
    `strace -o /dev/null -e trace=${calls} -e inject=${calls}:signal=KILL:when=${1 + rng.below(most)}`;
  /** Each change of a file is followed by a sync, so these reach every step. A reconfiguration has fewer. */
  const interruption = (isTakeOver: boolean) =>
    isTakeOver
      ? one(
          killAt("fsync", 70),
          killAt("/^rename", 18),
          killAt("/^lchown", 12),
          killAt("kill", 1),
          undefined,
          undefined,
        )
      : one(killAt("fsync", 20), killAt("/^rename", 5), undefined);
  function failure(before: string, canReturn: boolean): Run[] {
    const outcome = one("refused", "returned", "none" as const);
    if (outcome === "none" || (outcome === "returned" && !canReturn)) return [];
    const drawn = stage(outcome === "refused" ? one(...obstacles)() : some([transport]));
    return [
      {
        ...drawn,
        flags: `${before} ${drawn.flags} ${outcome === "returned" ? failingFlags : ""}`,
        outcome,
        interruption: undefined,
      } as Run,
    ];
  }

  const flags =
    beginning === "running" && rng.below(2) === 0
      ? `--data-dir ${shellQuoted(directories["data-dir"]!)}`
      : first.flags;
  // A configuration file takes precedence over flags beside it.
  const runs: Run[] = flags.includes("--config-file") ? [] : failure(flags, beginning === "running");
  runs.push(
    { ...first, preparation: "", flags, outcome: "installed", interruption: interruption(true) },
    ...failure("", true),
  );
  const rotation = (): Flags => ({
    "encryption-key-file": "",
    "encryption-key-command": "",
    "encryption-kms-endpoint": "",
    ...masterKey("encryption-", "b", one("file", "command", "kms")),
    ...(keyKind !== "none" && masterKey("encryption-old-", "a", keyKind)),
  });
  runs.push({
    ...stage(some([transport, backups, rotation, ...optional])),
    outcome: "installed",
    interruption: interruption(false),
  });
  const credentials =
    mode === "secure" ? `--cluster-secret-file ${stock}/secret` : `--certs-dir ${stock}/certs`;
  return {
    first,
    beginning,
    start: `${user === "admin" ? asAdmin : ""} keelson ${first.flags}`,
    runs,
    credentials,
    used,
  };
}
