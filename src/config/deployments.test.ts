/**
 * Command lines with which common tools start etcd. Each must start a member with the
 * intended settings.
 */
import { expect, test } from "bun:test";

import { parseCommandLine } from "./parse";
import type { ServerOptions } from "./server-options";

interface Deployment {
  readonly argv?: string;
  readonly environment?: Readonly<Record<string, string>>;
  readonly expected: Partial<ServerOptions>;
}

const deployments: Readonly<Record<string, Deployment>> = {
  "kubeadm's static pod": {
    argv: `--name=cp-1 --feature-gates=InitialCorruptCheck=true --listen-client-urls=http://127.0.0.1:2379,http://[fd00::1]:2379
      --advertise-client-urls=http://[fd00::1]:2379 --listen-peer-urls=http://[fd00::1]:2380
      --initial-advertise-peer-urls=http://[fd00::1]:2380 --data-dir=/var/lib/etcd --snapshot-count=10000
      --listen-metrics-urls=http://127.0.0.1:2381 --watch-progress-notify-interval=5s
      --initial-cluster=cp-1=http://[fd00::1]:2380 --initial-cluster-state=existing`,
    expected: { name: "cp-1", watchProgressNotifyIntervalMs: 5000, initialClusterState: "existing" },
  },
  "kubeadm's static pod with its certificates": {
    argv: `--name=cp-1 --feature-gates=InitialCorruptCheck=true --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
      --advertise-client-urls=https://10.0.0.1:2379 --listen-peer-urls=https://10.0.0.1:2380 --data-dir=/var/lib/etcd
      --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=cp-1=https://10.0.0.1:2380 --snapshot-count=10000
      --listen-metrics-urls=http://127.0.0.1:2381 --watch-progress-notify-interval=5s
      --cert-file=/pki/server.crt --key-file=/pki/server.key --trusted-ca-file=/pki/ca.crt --client-cert-auth=true
      --peer-cert-file=/pki/peer.crt --peer-key-file=/pki/peer.key --peer-trusted-ca-file=/pki/ca.crt
      --peer-client-cert-auth=true`,
    expected: {
      advertiseClientUrls: ["https://10.0.0.1:2379"],
      clientTls: expect.objectContaining({ certFile: "/pki/server.crt", needsClientCertificate: true }),
      peerTls: expect.objectContaining({ keyFile: "/pki/peer.key", trustedCaFile: "/pki/ca.crt" }),
    },
  },
  "Talos's service with its certificates": {
    argv: `--name=talos-1 --auto-tls=false --peer-auto-tls=false --data-dir=/var/lib/etcd --tls-min-version=TLS1.3
      --listen-peer-urls=https://10.0.0.1:2380 --listen-client-urls=https://0.0.0.0:2379 --client-cert-auth=true
      --listen-client-http-urls=https://127.0.0.1:2383 --advertise-client-urls=https://10.0.0.1:2379
      --cert-file=/pki/server.crt --key-file=/pki/server.key --trusted-ca-file=/pki/ca.crt
      --peer-client-cert-auth=true --peer-cert-file=/pki/peer.crt --peer-key-file=/pki/peer.key
      --peer-trusted-ca-file=/pki/ca.crt --initial-advertise-peer-urls=https://10.0.0.1:2380
      --initial-cluster=talos-1=https://10.0.0.1:2380`,
    expected: { clientTls: expect.objectContaining({ minVersion: "TLSv1.3" }) },
  },
  "k0s with its certificates": {
    argv: `--name=k0s --data-dir=/var/lib/k0s/etcd --listen-client-urls=https://127.0.0.1:2379
      --advertise-client-urls=https://127.0.0.1:2379 --client-cert-auth=true --enable-pprof=false
      --listen-peer-urls=https://10.0.0.1:2380 --initial-advertise-peer-urls=https://10.0.0.1:2380
      --trusted-ca-file=/pki/ca.crt --cert-file=/pki/server.crt --key-file=/pki/server.key
      --peer-trusted-ca-file=/pki/ca.crt --peer-key-file=/pki/peer.key --peer-cert-file=/pki/peer.crt
      --peer-client-cert-auth=true --tls-min-version=TLS1.2
      --cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256`,
    expected: { clientTls: expect.objectContaining({ ciphers: "ECDHE-RSA-AES256-GCM-SHA384" }) },
  },
  "Kubespray's environment file with its certificates": {
    environment: {
      ETCD_NAME: "etcd1",
      ETCD_LISTEN_CLIENT_URLS: "https://10.0.0.1:2379,https://127.0.0.1:2379",
      ETCD_ADVERTISE_CLIENT_URLS: "https://10.0.0.1:2379",
      ETCD_LISTEN_PEER_URLS: "https://10.0.0.1:2380",
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://10.0.0.1:2380",
      ETCD_INITIAL_CLUSTER: "etcd1=https://10.0.0.1:2380",
      ETCD_TRUSTED_CA_FILE: "/ssl/ca.pem",
      ETCD_CERT_FILE: "/ssl/member-node1.pem",
      ETCD_KEY_FILE: "/ssl/member-node1-key.pem",
      ETCD_CLIENT_CERT_AUTH: "true",
      ETCD_PEER_TRUSTED_CA_FILE: "/ssl/ca.pem",
      ETCD_PEER_CERT_FILE: "/ssl/member-node1.pem",
      ETCD_PEER_KEY_FILE: "/ssl/member-node1-key.pem",
      ETCD_PEER_CLIENT_CERT_AUTH: "True",
    },
    expected: { peerTls: expect.objectContaining({ certFile: "/ssl/member-node1.pem" }) },
  },
  "Talos's service": {
    argv: `--name=talos-1 --auto-tls=false --peer-auto-tls=false --data-dir=/var/lib/etcd
      --listen-peer-urls=http://10.0.0.1:2380 --listen-client-urls=http://0.0.0.0:2379 --tls-min-version=TLS1.3
      --listen-client-http-urls=http://127.0.0.1:2383 --advertise-client-urls=http://10.0.0.1:2379
      --feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true
      --initial-advertise-peer-urls=http://10.0.0.1:2380,http://10.0.1.1:2380
      --initial-cluster=talos-1=http://10.0.0.1:2380,talos-1=http://10.0.1.1:2380`,
    expected: { initialCorruptCheck: true, compactHashCheckIntervalMs: 60_000 },
  },
  "Kubespray's environment file": {
    environment: {
      ETCD_DATA_DIR: "/var/lib/etcd",
      ETCD_ADVERTISE_CLIENT_URLS: "http://10.0.0.1:2379",
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://10.0.0.1:2380",
      ETCD_INITIAL_CLUSTER_STATE: "new",
      ETCD_METRICS: "basic",
      ETCD_LISTEN_CLIENT_URLS: "http://10.0.0.1:2379,http://127.0.0.1:2379",
      ETCD_ELECTION_TIMEOUT: "5000",
      ETCD_HEARTBEAT_INTERVAL: "250",
      ETCD_INITIAL_CLUSTER_TOKEN: "k8s_etcd",
      ETCD_LISTEN_PEER_URLS: "http://10.0.0.1:2380",
      ETCD_NAME: "etcd1",
      ETCD_PROXY: "off",
      ETCD_INITIAL_CLUSTER: "etcd1=http://10.0.0.1:2380",
      ETCD_AUTO_COMPACTION_RETENTION: "8",
      ETCD_SNAPSHOT_COUNT: "100000",
      ETCD_QUOTA_BACKEND_BYTES: "2147483648",
      ETCD_MAX_REQUEST_BYTES: "1572864",
      ETCD_LOG_LEVEL: "info",
      ETCD_MAX_SNAPSHOTS: "5",
      ETCD_MAX_WALS: "5",
      ETCD_FORCE_NEW_CLUSTER: "False",
      ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: "True",
      ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL: "5s",
      ETCDCTL_ENDPOINTS: "http://127.0.0.1:2379",
    },
    expected: { name: "etcd1", autoCompaction: { mode: "periodic", periodMs: 28_800_000 } },
  },
  "kops' etcd-manager": {
    argv: "--force-new-cluster",
    environment: {
      ETCD_DATA_DIR: "/data/c1",
      ETCD_LISTEN_CLIENT_URLS: "http://0.0.0.0:4001",
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-a.internal:4001",
      ETCD_LISTEN_METRICS_URLS: "http://0.0.0.0:8081",
      ETCD_LOG_OUTPUTS: "stdout",
      ETCD_LOGGER: "zap",
      ETCD_STRICT_RECONFIG_CHECK: "true",
      ETCD_MANAGER_DAILY_BACKUPS_RETENTION: "90d",
    },
    expected: { forceNewCluster: true, logOutputs: ["stdout"] },
  },
  "k0s, which configures unused token keys": {
    argv: `--name=k0s --data-dir=/var/lib/k0s/etcd --listen-client-urls=http://127.0.0.1:2379
      --advertise-client-urls=http://127.0.0.1:2379 --enable-pprof=false --tls-min-version=TLS1.2
      --cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256
      --auth-token=jwt,pub-key=${import.meta.path},priv-key=${import.meta.path},sign-method=RS512,ttl=10m`,
    expected: { name: "k0s", dataDirectory: "/var/lib/k0s/etcd" },
  },
  "Bitnami's chart": {
    environment: {
      BITNAMI_DEBUG: "false",
      ETCD_ON_K8S: "yes",
      ETCD_START_FROM_SNAPSHOT: "no",
      ETCD_DISASTER_RECOVERY: "no",
      ETCD_NAME: "etcd-0",
      ETCD_DATA_DIR: "/bitnami/etcd/data",
      ETCD_LOG_LEVEL: "info",
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-0.etcd-headless.ns.svc.cluster.local:2379",
      ETCD_LISTEN_CLIENT_URLS: "http://0.0.0.0:2379",
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-0.etcd-headless.ns.svc.cluster.local:2380",
      ETCD_LISTEN_PEER_URLS: "http://0.0.0.0:2380",
      ETCD_CLUSTER_DOMAIN: "etcd-headless.ns.svc.cluster.local",
      ETCD_SERVICE_HOST: "10.96.0.7",
      ETCD_PORT: "tcp://10.96.0.7:2379",
    },
    expected: {
      name: "etcd-0",
      initialCluster: [
        { name: "etcd-0", peerUrls: ["http://etcd-0.etcd-headless.ns.svc.cluster.local:2380"] },
      ],
    },
  },
};

test.each(Object.keys(deployments))("%s", (name) => {
  const { argv = "", environment = {}, expected } = deployments[name]!;
  const command = parseCommandLine(argv.split(/\s+/).filter(Boolean), environment);
  expect(command).toMatchObject({ kind: "server", options: { ...expected, bootstrapProblem: undefined } });
});
