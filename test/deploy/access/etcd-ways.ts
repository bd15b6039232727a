/** The ways that copy a real etcd, which requires credentials: a standby and a migration. */
import { expect } from "bun:test";
import { appendFileSync, copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureEtcd } from "../../tools/etcd";
import { manualBlock } from "../../tools/manual";
import type { Machine } from "../machines/machine";
import { type Installation, startClones, swap, untilHealthy } from "./installation";
import { followReadme } from "./terminal-ways";

export type Login = "certificates" | "passwords";

const passwordFile = "etcd-root.password";
const storedValue = "a value that etcd protects";

/** Starts etcd-1, and gives db-1 the files that the manual asks for. */
async function besideEtcd(path: string, login: Login) {
  const { network, first, installation } = await startClones(path, ["db-1"]);
  const source = await network.add("etcd-1");
  network.addresses["etcd-2"] = source.host.address;
  const { etcd, etcdctl } = await ensureEtcd();
  const url = "https://etcd-1:2379";
  await source.run("keelson certs etcd-1=etcd-1,etcd-2");
  source.start(`${etcd} --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls ${url} \
    --cert-file certs/etcd-1/server.crt --key-file certs/etcd-1/server.key --bcrypt-cost 4 \
    ${login === "certificates" ? "--client-cert-auth --trusted-ca-file certs/ca.crt" : ""}`);
  const ctl = `${etcdctl} --endpoints ${url} --cacert certs/ca.crt --cert certs/client.crt --key certs/client.key`;
  await source.run(`${ctl} --dial-timeout 60s --command-timeout 60s put secret '${storedValue}' 2>&1`);

  const password = crypto.randomUUID();
  writeFileSync(join(first.home, passwordFile), `${password}\n`, { mode: 0o600 });
  if (login === "passwords")
    await source.run(`${ctl} user add root --interactive=false <<< ${password}
      ${ctl} role add root; ${ctl} user grant-role root root; ${ctl} auth enable`);
  const copies = {
    "ca.crt": "ca.crt",
    "etcd-ca.crt": "ca.crt",
    "client.crt": "client.crt",
    "client.key": "client.key",
  };
  for (const [to, from] of Object.entries(copies))
    copyFileSync(join(source.home, "certs", from), join(first.home, to));
  // Keelson did not write these.
  appendFileSync(join(first.home, ".git/info/exclude"), `/client.key\n/${passwordFile}\n`);
  return { first, installation };
}

export async function standby(path: string, login: Login): Promise<Installation> {
  const { first, installation } = await besideEtcd(path, login);
  const command = manualBlock("standby: start");
  const withPassword = `--standby-user root --standby-password-file ${passwordFile}`;
  return {
    ...installation,
    start(): Promise<void> {
      first.start(
        login === "certificates"
          ? command
          : swap(command, /--standby-cert \S+ --standby-key \S+/, withPassword),
      );
      return untilHealthy(first);
    },
  };
}

/** The migration page logs in with a password, and the standby page with a certificate. */
function migrateCommand(login: Login): string {
  const command =
    login === "passwords"
      ? manualBlock("migration: run")
      : `${/^keelson migrate --from .*--key \S+/m.exec(manualBlock("standby: cut over"))![0]} --reset-target`;
  return `${command.trim()} --yes --cut-over < ${passwordFile} 2>&1`;
}

function withOutput({ texts }: Pick<Installation, "texts">, output: () => string): Installation["texts"] {
  return () => ({ ...texts(), "the output of keelson migrate": output() });
}

const readValue = (machine: Machine, variables = ""): Promise<string> =>
  machine.run(`${variables}keelson ctl get secret`);

export async function migration(path: string, login: Login): Promise<Installation> {
  const { first, installation } = await besideEtcd(path, login);
  const connect = swap(manualBlock("production connect"), ",db-2:2379,db-3:2379", "").replace(
    /^keelson status.*/m,
    "",
  );
  let output = "";
  return {
    ...installation,
    texts: withOutput(installation, () => output),
    async start(): Promise<void> {
      await followReadme([first]);
      output = await first.run(connect + migrateCommand(login));
      expect(await readValue(first, connect)).toContain(storedValue);
    },
  };
}

/** The target stays open to local users, so it must not get the data. */
export async function refusedMigration(path: string): Promise<Installation> {
  const { first, installation } = await besideEtcd(path, "certificates");
  let output = "";
  return {
    ...installation,
    texts: withOutput(installation, () => output),
    async start(): Promise<void> {
      first.start("keelson");
      await untilHealthy(first);
      output = await first.run(
        `${migrateCommand("certificates")} --to http://127.0.0.1:2379 || echo "exit code $?"`,
      );
      expect(await readValue(first), output).toBe("");
      expect(output).toContain("--secure");
    },
  };
}
