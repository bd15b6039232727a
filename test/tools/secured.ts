/** A reference etcd and a Keelson with the same certificates and users. */
import { TestCa } from "../../src/transport/tls/test-support";
import { GrpcClient } from "./grpc-client";
import { freePorts, scratchDir, type Server, startEtcd, startKeelson } from "./server";
import { enableUsers, loggedIn } from "./users";

/** Each port serves https with client certificates, and http for the checks of the test tools. */
export async function startSecuredPair() {
  const authority = new TestCa(scratchDir("secured"));
  const files = { ...authority.issue("own"), caFile: authority.caFile };
  const start = async (
    starter: typeof startKeelson,
  ): Promise<{ server: Server; url: string; token: string }> => {
    const [port = 0] = await freePorts(1);
    const url = `https://127.0.0.1:${port}`;
    const flags = [
      `--cert-file=${files.certFile}`,
      `--key-file=${files.keyFile}`,
      `--trusted-ca-file=${files.caFile}`,
      `--listen-client-urls=http://127.0.0.1:${port},${url}`,
      `--advertise-client-urls=${url}`,
      "--bcrypt-cost=4",
    ];
    const server = await starter({ port, flags });
    const client = new GrpcClient(server.url);
    await enableUsers(client);
    const { token } = (await loggedIn(client, "root")).metadata;
    client.close();
    return { server, url, token };
  };
  const [reference, subject] = await Promise.all([start(startEtcd), start(startKeelson)]);
  return { reference, subject, files };
}
