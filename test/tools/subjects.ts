/**
 * The subjects of `npm run test:subject`. A test file belongs to a subject if its path contains one of the subject's
 * words, so most new files need no entry. A file can belong to several subjects, and must belong to at least one.
 */
const wordsBySubject = {
  auth: `auth access audit users roles permission password login token identity sign-on revocation console/session
    service-accounts exposure outside-text`,
  backups:
    "backup src/destination/ recipients archive bad-link slow-readers trial-restore operator-year crypto/age/",
  base: "src/base/ test/runtime/",
  benchmark: "bench",
  bootstrap: `bootstrap managed membership src/server/waiting-apis force-new-cluster compat/addresses compat/join
    compat/moved compat/three split-clusters forked-history quorum-guards recovered-cluster rolled-back-volumes
    rolling member-changes keep-data deploy/machines/`,
  commands: "src/command/ test/terminal/ test/parity/ -commands etcdctl compat/inspect",
  compiler: "test/compiler/",
  conformance: "test/conformance/ test/applications/",
  console: "console/ test/parity/",
  deployment: "deploy/ src/command/init/ compat/image",
  encryption: "encrypt kms key-ring master-key seal crypto/cipher keygen old-keys status/rotation/",
  installer: "src/command/init/service/ test/deploy/systemd/",
  keys: `src/state/ /kv /browse/ rest/browse. console/key ctl-keys src/bulk/ src/values/
    import-export test/differential/ etcd3-client compat/probes compat/large-transfers compat/small-memory`,
  kubeadm: "kubeadm",
  leases: "/lease /ttl /locks/ rest/locks. compat/services",
  manual: "manual readme rest/tour reference test/generated",
  migration: "migrat etcd-files test/fixtures/etcd/",
  network:
    "src/transport/ src/client/ src/proto/ src/api/ test/fuzz/ connections strangers overload many-clients",
  operator: "test/faults/everything/ operator-coverage",
  quotas: "quota space scheduling shared-pool full-disk",
  release: "release/ src/build compat/package",
  replication: `src/consensus/ src/member/ test/sim/ test/check/ end-to-end peer-methods faults/catch-up faults/history
    faults/network faults/scenarios faults/old-copies damaged-leader`,
  rest: "/rest/ /rest- test/parity/",
  restore: "restore undelete write-back/ snapshot disaster backup/recovery backup/replay",
  safeguards: "safeguard rollback service/records",
  server: "src/server/ compat/process faults/stop restart-files service/jobs service/rpc/",
  settings: "src/config/ settings flags pasted- variable",
  setup: "setup terminal/apply file-recipients ended-access",
  standby: "standby",
  status:
    "status service/deployment/ health metrics doctor diagnosis conditions monitoring label past-events slow-requests",
  storage:
    "src/storage/ test/fixtures/ saved-index stored-state -director faults/disk faults/paced faults/kill live-copy",
  tls: "tls cert x509 secure secret-ca",
  tools: "test/tools/ test/suites test/tidy test/rules",
  tracing: "tracing base/trace",
  upgrades:
    "upgrade mixed- released secure-move weak-freeze feature-level held-level test/fixtures/ peer-methods",
  watches: "watch",
};

export const subjects: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries(wordsBySubject).map(([subject, words]) => [subject, words.split(/\s+/)]),
);

export function isOfSubject(file: string, subject: string): boolean {
  return subjects.get(subject)?.some((word) => file.includes(word)) ?? false;
}
