/** `keelson certs --renew` renews all certificates of a directory, including one whose key has leaked. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Auth } from "../../../../src/proto/gen/etcd/rpc_pb";
import { revocationList } from "../../../../src/transport/tls/test-support";
import { GrpcClient } from "../../../tools/grpc-client";
import { persist, succeeds } from "../change";
import { secureUrl } from "../members";
import { outputOf } from "../operator";
import { newName } from "../scratch";
import type { Action } from "../world";
import { restart } from "./restarts";

/** It is calm, because a member that crashes restarts without the revocation list. */
export const renewRevokedCertificate: Action = {
  isCalm: true,
  async run(world) {
    const { operator, secrets, journal } = world;
    const [at, directory] = [operator.anyMember(), join(secrets.directory, newName("certs"))];
    const { ca } = secrets.root.tls;
    const read = (file: string): Buffer => readFileSync(join(directory, file));
    const certs = async (...flags: string[]): Promise<void> => {
      const result = await operator.keelson("certs", `--dir=${directory}`, ...flags);
      if (result.code !== 0) throw new Error(outputOf(result));
    };
    const isAccepted = (user: string): Promise<boolean> => {
      const tls = { ca, cert: read(`${user}.crt`), key: read(`${user}.key`) };
      const client = new GrpcClient(secureUrl(at), { tls });
      // A member rejects a certificate by closing the connection.
      const call = client.call(Auth.method.userGet, { name: user });
      return succeeds(call, /no status/).finally(() => client.close());
    };

    await certs("--client=tenant", "--client=pod");
    secrets.write("client-ca.crt", Buffer.concat([ca, read("ca.crt")]));
    await journal.until("the certificate is accepted before it leaks", () => isAccepted("tenant"));
    const list = secrets.write("client.crl", revocationList(read("tenant.crt")));
    await restart(world, at, [`--client-crl-file=${list}`]);
    await certs("--renew");
    await journal.until("the other renewed certificate is accepted", () => isAccepted("pod"));
    const works = await persist(world, "try the revoked key", () => isAccepted("tenant"));
    journal.check(
      "removed access stays removed",
      works ? ["the renewal of a revoked certificate works"] : [],
    );
    secrets.trust(secrets.authorities);
    await restart(world, at);
  },
};
