import { expect, spyOn, test } from "bun:test";
import { copyFileSync } from "node:fs";
import { scratchDir } from "../../../test/tools/server";
import { until } from "../../../test/tools/until";
import * as pem from "../../client/x509/pem";
import { outgoingTls } from "./security";
import { TestCa, tlsSettings } from "./test-support";

test("peer connections do not read TLS files on another file system, but use renewed ones", async () => {
  const authority = new TestCa(scratchDir("outgoing-tls"), "ca");
  const [own, renewed] = [authority.issue("own"), authority.issue("renewed")];
  const outgoing = outgoingTls(tlsSettings(own), "/proc");
  using reads = spyOn(pem, "readCertificates");
  const { cert } = outgoing.options();
  expect(reads).not.toHaveBeenCalled();
  copyFileSync(renewed.certFile, own.certFile);
  copyFileSync(renewed.keyFile, own.keyFile);
  await until("the renewed certificate is used", () => outgoing.options().cert !== cert);
});
