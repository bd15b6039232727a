import { expect, test } from "bun:test";
import { parseCommandLine } from "../../config/parse";
import { greeting } from "./greeting";

/** The greeting of a member with these flags, without the blank lines around it. */
function greets(...flags: string[]): string {
  const command = parseCommandLine(["--data-dir=/var/lib/keelson", ...flags], {});
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  const clientUrls = command.options.listenClientEndpoints.map(({ url }) => url);
  const http = command.options.listenClientHttpEndpoints.map(({ url }) => url);
  return greeting(command.options, {
    name: "m1",
    guard: { isClosed: false, ownTokenFile: undefined },
    clientUrls,
    consoleUrls: http.length > 0 ? http : clientUrls,
  });
}

test("the default banner shows the address, usage and who can connect", () => {
  const text = greets();
  expect(text).toContain("Member   m1\n");
  expect(text).toContain("Data     /var/lib/keelson\n");
  expect(text).toContain("Console  http://localhost:2379/ui/\n");
  expect(text).toContain("keelson ctl --endpoints=http://localhost:2379 put greeting hello\n");
  expect(text).toContain("local programs only\n");
  expect(text).not.toContain("token");
});

test("the banner of a remotely reachable member says so, and lists locally usable addresses", () => {
  const everywhere = greets(
    "--listen-client-urls=http://0.0.0.0:2379",
    "--advertise-client-urls=http://10.0.0.1:2379",
  );
  expect(everywhere).toContain("Console  http://127.0.0.1:2379/ui/\n");
  expect(everywhere).toContain("anyone who can reach this machine\n");
  expect(everywhere).toContain("only accept local requests");
  const one = greets(
    "--listen-client-urls=http://127.0.0.1:2379,http://10.0.0.1:2379",
    "--admin-token-file=/run/token",
  );
  expect(one).toContain("anyone who can reach http://10.0.0.1:2379\n");
  expect(one).toContain("The console and the REST API require the token in /run/token.");
});

test("the banner shows the console's separate port or Unix socket", () => {
  const apart = greets("--listen-client-http-urls=http://127.0.0.1:8080");
  expect(apart).toContain("Console  http://127.0.0.1:8080/ui/\n");
  expect(apart).toContain("--endpoints=http://localhost:2379 ");
  const socket = greets("--listen-client-urls=unix:///run/keelson.sock");
  expect(socket).toContain("Console  on a Unix socket");
  expect(socket).toContain("--endpoints=unix:///run/keelson.sock ");
});

test("with TLS, the banner shows the etcdctl flags and which clients are accepted", () => {
  const url = "--listen-client-urls=https://127.0.0.1:2379";
  const locked = greets(url, "--cert-file=c", "--key-file=k", "--trusted-ca-file=/pki/ca.crt");
  expect(locked).toContain(
    "--endpoints=https://127.0.0.1:2379 --cacert=CA --cert=CERTIFICATE --key=KEY put greeting hello\n",
  );
  expect(locked).toContain("anyone with a certificate signed by a CA in /pki/ca.crt\n");
  expect(greets(url, "--auto-tls")).toContain(" --insecure-skip-tls-verify put ");
});
