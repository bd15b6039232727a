/** An endpoint without a scheme is tried without TLS. If its port requires TLS, no credential must have been sent to it. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { freePorts, keelsonFlags, scratchDir, startKeelson } from "../tools/server";
import { shell, waitingFunctions } from "./programs";

const password = "the-password-of-root";
const token = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhZGEifQ.c2lnbmF0dXJl";
const secrets = [password, btoa(`root:${password}`), token];
const files = `echo ${password} > password; echo ${token} > token; echo '{"a":"1"}' > keys.json
  echo 'users: [{name: root, passwordFile: password}]' > apply.yaml`;

/** What a client that does not use TLS gets from each kind of port. */
const responses = {
  keelson: "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n",
  etcd: "",
  proxy: "HTTP/1.0 502 Bad Gateway\r\n\r\n",
  "proxy with a login": "HTTP/1.0 407 Proxy Authentication Required\r\n\r\n",
  redirect: "HTTP/1.0 308 Permanent Redirect\r\nLocation: https://127.0.0.1:1/\r\n\r\n",
};

/** Runs `script` with $PORT as the endpoint of a port that requires TLS, and checks all bytes that arrive there. */
async function expectNoLeak(script: string, response = responses.keelson): Promise<string> {
  const folder = scratchDir("logins");
  let received = "";
  const record = (socket: Socket): void => {
    socket.on("error", () => {}).on("data", (data: Buffer) => (received += data.toString("latin1")));
    // The delay lets a client send everything that it would send without a response.
    socket.once("data", () => setTimeout(() => socket.end(response), 50));
    socket.on("close", () => writeFileSync(join(folder, "refused"), ""));
  };
  const server = createServer(record);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const PORT = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { error } = await shell(`${files}\n${script}`, { PORT }, folder).finally(() => server.close());
  expect(received, error).not.toBe("");
  for (const secret of secrets) expect(received).not.toContain(secret);
  return error;
}

test.concurrent.each([
  "status --user root < password",
  "status --token-file token",
  "undelete --namespace shop --user root < password",
  "export --user root < password",
  "import keys.json --yes --user root < password",
  "managed status --user root < password",
  "apply -f apply.yaml",
  `snapshot save saved.db --user root:${password}`,
])("keelson %s sends no credential to a TLS port", async (words) => {
  await expectNoLeak(`keelson ${words} --endpoints $PORT`);
});

test.concurrent.each(["status", "health"])(
  "keelson %s sends no login that is part of the endpoint",
  async (words) => {
    await expectNoLeak(`keelson ${words} --endpoints root:${password}@$PORT`);
  },
);

test.concurrent.each(Object.entries(responses))(
  "a refusal by %s is followed by no credential",
  async (_, response) => {
    await expectNoLeak("keelson status --user root --endpoints $PORT < password", response);
  },
);

test.concurrent("the error says that the port requires TLS", async () => {
  expect(await expectNoLeak("keelson job list --token-file token --endpoints $PORT")).toContain(
    "requires TLS",
  );
});

/** gRPC clients keep trying, so they are stopped after the port has refused them. */
const untilRefused = (command: string): string =>
  `${waitingFunctions}\n${command} & await 'test -e refused'; kill $!; wait`;

test.concurrent.each([
  "ctl get a --endpoints $PORT --user root < password",
  "ctl get a --endpoints $PORT --token-file token",
  "ctl user add root --endpoints $PORT --interactive=false < password",
  "migrate --from $PORT --to $PORT --user root --dry-run < password",
])("keelson %s sends no credential over gRPC to a TLS port", async (words) => {
  await expectNoLeak(untilRefused(`keelson ${words}`));
});

test.concurrent("a standby sends no login to a TLS port", async () => {
  const [port = 0, peerPort = 0] = await freePorts(2);
  const flags = "--standby-of $PORT --standby-user root --standby-password-file password";
  await expectNoLeak(untilRefused(`keelson ${keelsonFlags("data", port, peerPort).join(" ")} ${flags}`));
});

test.concurrent("a port without TLS gets the login, which can come from standard input", async () => {
  const server = await startKeelson({ flags: ["--bcrypt-cost=4"] });
  const result = await shell(
    `set -e; ${files}; echo 'authentication: true' >> apply.yaml; keelson apply -f apply.yaml
    keelson snapshot save saved.db --user root < password`,
    { KEELSON_ENDPOINTS: new URL(server.url).host },
  ).finally(() => server.kill());
  expect(result).toEqual({ ...result, code: 0, out: expect.stringContaining("saved.db") });
});
