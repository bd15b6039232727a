import { expect, test } from "bun:test";
import { retryMsFor } from "./connection-problem";
import { dial, type DialOptions } from "./dial";
import { CertificateError } from "./x509/verify";

async function failureOf(endpoint: string, options: DialOptions): Promise<unknown[]> {
  let failure: unknown[] = [];
  await dial([endpoint], options, (_, cause, retryMs) => (failure = [cause, retryMs]));
  return failure;
}

test("the kind of a failure decides how long a connection is retried", async () => {
  const listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const address = `127.0.0.1:${listener.port}`;
  listener.stop(true);
  expect(await failureOf(`http://${address}`, {})).toEqual(["connection refused", Infinity]);
  expect(await failureOf(`https://${address}`, { tls: { caFile: "/nonexistent/ca.crt" } })).toEqual([
    expect.stringContaining("/nonexistent/ca.crt"),
    10_000,
  ]);
  expect(retryMsFor(new CertificateError("any reason", "INVALID_PURPOSE"))).toBe(0);
});
