import { afterAll, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { makeCertificate } from "../base/crypto/certificate";
import { parseCommandLine } from "../config/parse";
import { CapturingLogger } from "../base/test-support";
import { createMetrics } from "../metrics/metrics";
import type { ServerOptions } from "../config/server-options";
import { TestCa } from "../transport/tls/test-support";
import { openTls } from "./tls";

const directory = mkdtempSync(join(tmpdir(), "keelson-server-tls-"));
afterAll(() => rmSync(directory, { recursive: true }));
const dayMs = 86_400_000;

function optionsOf(...flags: string[]): ServerOptions {
  const command = parseCommandLine([`--data-dir=${directory}`, ...flags], {});
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  return command.options;
}

test("a certificate that expires within 30 days is logged once, and its days left are a metric", async () => {
  const authority = new TestCa(directory);
  const until = (days: number) => ({ until: new Date(Date.now() + days * dayMs + 60_000) });
  const soon = authority.issue("soon", until(7));
  const later = authority.issue("later", until(31));
  const log = new CapturingLogger();
  const pairOf = (kind: string, { certFile, keyFile }: typeof soon): string[] => [
    `--${kind}cert-file=${certFile}`,
    `--${kind}key-file=${keyFile}`,
  ];
  const flags = [
    ...pairOf("", soon),
    ...pairOf("peer-", later),
    `--peer-trusted-ca-file=${authority.caFile}`,
    "--listen-peer-urls=https://127.0.0.1:2",
  ];
  const tls = openTls(optionsOf("--listen-client-urls=https://127.0.0.1:2379", ...flags), log);
  expect(log.lines.map(({ fields }) => fields)).toEqual([{ file: soon.certFile, days: 7 }]);
  const metrics = createMetrics({ extensive: false });
  tls.showIn(metrics, () => true);
  const text = await metrics.text();
  expect(text).toMatch(
    new RegExp(`keelson_certificate_expiry_days{endpoint="client",file="${soon.certFile}"} 7\\.`),
  );
  expect(text).toMatch(
    new RegExp(`keelson_certificate_expiry_days{endpoint="peer",file="${later.certFile}"} 31\\.`),
  );
});

test("the certificate of --auto-tls stays the same until it is about to expire", () => {
  const options = optionsOf(
    "--auto-tls",
    "--self-signed-cert-validity=2",
    "--listen-client-urls=https://127.0.0.1:1",
  );
  const [certFile, keyFile] = [options.clientTls!.certFile!, options.clientTls!.keyFile!];
  const open = (): string => {
    openTls(options, new CapturingLogger());
    return readFileSync(certFile, "utf8");
  };
  const first = open();
  const years = (Date.parse(new X509Certificate(first).validTo) - Date.now()) / (365 * dayMs);
  expect(years).toBeCloseTo(2, 1);
  expect(open()).toBe(first);
  const old = makeCertificate({
    commonName: "old",
    uses: ["server"],
    from: new Date(Date.now() - dayMs),
    until: new Date(Date.now() + 20 * dayMs),
  });
  writeFileSync(certFile, old.certificate);
  writeFileSync(keyFile, old.key);
  expect(new X509Certificate(open()).subject).toBe("CN=keelson");
});
