import { expect, test } from "bun:test";
import { type Deployment, deploymentOf } from "./advice";

const service = "srv:_peer._tcp.db-keelson-headless.default.svc.cluster.local";

test.each<[Deployment, Record<string, string>]>([
  ["static", { peers: "", "initial-cluster": "a=http://a.default.svc:2380" }],
  ["managed", { peers: "a,b,c.svc-east.example", "restore-from-file": "/etc/keelson/config/restore-from" }],
  ["managed", { peers: "a,b,c" }],
  ["systemd", { peers: "a,b,c", "apply-file": "/etc/keelson/apply.yaml" }],
  ["kubernetes", { peers: service }],
  ["helm", { peers: service, "restore-from-file": "/etc/keelson/config/restore-from" }],
  ["demo", { peers: "http://127.0.0.1:1", "data-dir": "/tmp/keelson-demo-a1B2c3/m1" }],
])("the deployment %s is recognized by its settings", (deployment, settings) => {
  expect(
    deploymentOf(
      Object.entries(settings).map(([name, value]) => ({
        name,
        value,
        from: `KEELSON_${name.toUpperCase()}`,
      })),
    ),
  ).toBe(deployment);
});
