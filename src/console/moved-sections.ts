/**
 * Where the sections of released manuals are now. A server never sees the fragment of a URL, so the page that a released
 * URL opens, after any redirect, has to forward the reader itself. `test/manual-urls.system.test.ts` checks every
 * released heading.
 */

/** By page: the link to each current section, and the former anchors that lead there, separated by spaces. */
const moved: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  access: {
    "#users-and-roles": "apply-a-setup-file in-the-console",
    "#apply-the-setup-file-at-startup": "apply-at-startup",
    "#authentication-methods": "failed-logins console-sessions console-without-client-certificates",
    "#admin-token": "the-token",
    "#audit-log": "the-audit-log",
    "#proxies-and-load-balancers": "behind-a-proxy behind-a-load-balancer cross-origin-requests browsers",
    "#access-without-authentication": "access-by-endpoint",
    "formats#setup-file": "file-format",
    "commands#keelson-apply": "command-options",
    rest: "rest-api",
    "special-cases#versions-of-the-setup-file": "which-version-of-the-file-is-in-effect",
    "special-cases#changes-outside-the-setup-file": "changes-outside-the-file",
    "special-cases#the-setup-file-after-a-restore-or-migration": "after-a-migration-or-a-promotion",
  },
  backups: {
    "#schedule-backups": "schedule-them schedule-syntax",
    "#back-up-to-s3": "to-s3 s3-credentials immutable-buckets-object-lock",
    "#monitor-backups": "when-it-fails",
    "#save-a-snapshot": "take-one check-it take-a-snapshot verify-a-snapshot what-is-not-in-it",
    "#backup-series": "the-files backup-files",
    restore: "restore",
    "restore#restore-to-a-point-in-time": "restore-to-a-point-in-time restore-modes restore-from-a-backup",
    "restore#replace-the-whole-store": "replace-the-whole-store",
    "restore#recover-from-total-loss": "restore-without-a-running-cluster",
    "restore#restore-from-a-snapshot-file":
      "restore-it restore-it-as-a-new-cluster restore-to-a-new-cluster look-into-it-and-copy-keys-back restore-keys-from-a-snapshot",
    "migration#migrate-back-to-etcd": "restore-it-with-etcd restore-with-etcd",
  },
  changelog: {
    "#breaking-changes-in-0-2-0": "upgrade-from-0-1-0",
    "#breaking-changes-in-0-3-0": "upgrade-from-0-2-0",
    "#breaking-changes-in-0-4-0": "upgrade-from-0-3-0",
    "#breaking-changes-in-0-5-0": "upgrade-from-0-4-0",
    "#breaking-changes-in-0-6-0": "upgrade-from-0-5-0",
    "#breaking-changes-in-0-7-0": "upgrade-from-0-6-0",
  },
  "command-line": {
    "#scripts-and-jobs": "completion shell-completion output-and-exit-codes",
    "#work-with-keys": "history-and-changes browse-and-change-keys",
    "#import-and-export": "import export import-keys export-keys",
    "formats#import-formats": "import-formats",
    "etcd#differences-from-etcd": "as-etcdctl-and-etcdutl run-as-etcdctl-or-etcdutl",
    "commands#keelson-ctl-member": "members-by-name",
    "commands#keelson-snapshot": "files offline-commands",
  },
  configuration: {
    "#order-of-precedence": "what-overrules-what",
    "#configuration-file": "the-file",
    "#validate-the-configuration": "check-it-before-a-restart",
    "#listen-addresses": "addresses",
    "flags#ignored-flags": "settings-of-etcd-that-are-not-there unsupported-etcd-settings",
  },
  console: {
    "#other-pages": "web-console navigation watch watch-keys leases-locks-and-elections",
    "#search-and-shortcuts": "command-palette keyboard-shortcuts time-zone command-history",
    "#name-the-cluster": "cluster-name-and-color",
    "#browse-and-edit-keys":
      "find find-keys edit-a-value go-back-in-time view-history-and-undo-changes transactions",
    "command-line#connect-to-a-cluster": "connect-from-the-command-line",
    "command-line#work-with-keys": "work-with-keys",
    "command-line#import-and-export": "import-and-export",
    "command-line#scripts-and-jobs": "background-jobs",
    "command-line#times-durations-and-sizes": "times-durations-and-sizes",
    safeguards: "guard-against-mistakes protected-prefixes moments automatic-rollback",
    "kubernetes#configure-the-api-server": "kubernetes kubernetes-objects",
  },
  encryption: {
    "#encrypt-the-data-directory": "encrypted-data-directory enabling-encryption checking-the-progress",
    "#rotate-keys": "rotating-keys disabling-encryption",
    "#use-a-kms": "key-management-services-kms when-the-kms-is-unavailable",
    "#encrypt-backups":
      "encrypted-backups changing-the-recipients restoring-an-encrypted-backup verification-without-the-private-key encrypted-snapshots",
    "#what-is-not-encrypted": "what-remains-visible-in-the-data-directory what-remains-visible-in-a-backup",
  },
  errors: { "troubleshooting#a-member-does-not-start": "error-messages exit-codes" },
  etcd: {
    "#differences-from-etcd": "what-is-the-same what-is-different supported-features",
    "#json-gateway": "the-json-gateway",
    "#performance": `at-full-load as-the-store-of-a-control-plane tls-snapshots-and-moving measure-it-yourself kubernetes-objects
      latency-under-light-load a-store-of-30-gb small-values cluster-operations noisy-neighbors encryption-overhead
      run-the-benchmarks`,
    "kubernetes#run-under-kubeadm": "the-image-for-kubeadm drop-in-etcd-image",
  },
  guarantees: {
    "#the-ten-main-guarantees":
      "what-is-promised what-an-error-means durability-and-consistency failed-requests durability consistency",
    "#limitations": "what-is-not-promised",
    "#members-and-upgrades": "other-guarantees",
  },
  helm: { "#certificates": "tls", restore: "disaster-recovery", "helm-values": "values" },
  install: {
    "#build-the-executable":
      "from-the-sources build-it-for-another-machine build-for-another-platform with-npm install-with-npm",
    "#run-in-a-container": "as-a-container",
    configuration: "settings",
    access: "who-may-use-it",
  },
  kubernetes: {
    "#configure-the-api-server": "compaction sizing read-kubernetes-objects",
    "#limit-events": "events",
    "#run-under-kubeadm": "run-as-a-static-pod",
    "#migrate-a-kubeadm-cluster": `prerequisites prepare-the-nodes 1-start-keelson-alongside-etcd 2-copy-the-data
      2-copy-the-data-and-freeze-etcd 3-cut-over 3-switch-keelson-to-the-etcd-client-ports
      4-move-keelson-to-the-etcd-ports 4-switch-back-to-the-default-peer-port 5-update-the-kubeadm-configuration
      migrate-a-single-node`,
    "#undo-a-kubeadm-migration": `roll-back cancel-the-migration undo-step-4 roll-back-to-etcd abandon-a-rollback
      roll-back-a-single-node`,
    restore: "restore-a-kubernetes-cluster",
  },
  limits: {
    "#console-limits": "in-the-console",
    "special-cases#memory-limits": "watchers slow-readers",
    "space#nospace": "when-the-database-is-full",
    "etcd#differences-from-etcd": "not-in-this-release",
  },
  members: {
    "#quorum-and-failover": "quorum failover snapshot-transfers roles",
    "#discovery": "forming-a-cluster find-members-through-dns dns-discovery",
    "#add-a-member": "from-one-member-to-three one-more-member scaling",
    "#remove-a-member": "stopping-members-without-scaling",
    "#replace-a-member":
      "replace-a-dead-member in-managed-mode automatic-repair rolled-back-disks pausing checking-the-state",
    "#restart-a-member": "restarts-removals-disasters restart-or-move-a-member rolling-restarts",
    "#move-a-member": "change-a-member-s-address",
    "#clusters-without-managed-mode":
      "without-managed-mode create-a-cluster-manually converting-an-existing-cluster",
    "production#start-the-cluster": "starting-the-members",
    "production#try-it-on-one-machine":
      "three-members-on-one-machine-to-try-it three-members-on-one-machine create-a-secure-cluster",
    "tls#the-cluster-secret": "peer-authentication",
    "troubleshooting#peers-have-other-data": "peers-with-other-data",
    restore: "disaster-recovery",
    "restore#recover-from-quorum-loss":
      "when-a-majority-is-lost-for-good recover-from-quorum-loss lost-quorum continuing-with-one-member",
    "restore#recover-from-total-loss":
      "restoring-from-a-backup revision-after-a-restore preventing-an-empty-start",
    "restore#choose-a-series-or-an-earlier-point": "choosing-a-series-or-an-earlier-point",
    "states#member-states": "member-states",
    "states#verdicts": "verdicts",
    "states#wait-reasons": "why-a-member-waits",
    "special-cases#copied-and-reused-machines": "copied-and-reused-machines",
  },
  migration: {
    "#migrate-in-place": "in-place",
    "#migrate-a-running-cluster": "from-a-running-etcd",
    "#migrate-a-stopped-cluster": "from-a-stopped-etcd from-a-snapshot migrate-from-a-snapshot",
    "#migrate-back-to-etcd": "back-to-etcd roll-back-to-etcd",
    "#etcd-procedures": "restore-a-snapshot replace-a-member data-directory-layout",
  },
  monitoring: { "#set-up-prometheus": "grafana-dashboard metrics" },
  production: {
    "#run-under-systemd": "systemd deploy-with-systemd minimal-unit-file readiness-and-watchdog hardening",
    "#run-with-docker-compose": "deploy-with-docker-compose",
    helm: "deploy-with-helm",
    monitoring: "monitoring set-up-monitoring",
    "monitoring#logs": "logs",
    "kubernetes#run-under-kubeadm": "kubernetes-static-pods",
    encryption: "encryption-at-rest",
    "tls#renew-certificates": "renew-certificates",
    restore: "restore-after-a-disaster",
  },
  rest: {
    "#read-and-write-keys": "keys keys-and-files",
    "#conditional-writes": "compare-and-set conditions",
    "#history": "history-and-the-past",
    "#watches": "watch",
    "#jobs": "other-operations",
    "#errors-and-retries": "errors-and-repeated-writes",
    "#take-renew-and-release-a-lock": "leases-and-locks",
    "#add-and-remove-a-member": "the-cluster cluster-administration",
    "access#admin-token": "the-token",
  },
  restore: { "special-cases#writes-in-a-set-aside-directory": "recover-writes-from-a-set-aside-directory" },
  safeguards: {
    "#moments": "named-moments",
    "#automatic-rollback": "save-with-a-way-back",
    "command-line#work-with-keys":
      "who-changed-a-key find-out-who-changed-a-key who-watches-a-key find-out-who-watches-a-key",
  },
  space: {
    "#check-space-usage": "when-it-will-be-full",
    "#compaction": "compact-and-defragment defragmentation",
    "#nospace": "a-full-quota database-quota",
    "#full-disks": "effect-on-clients reserved-space",
    "#quotas": "set-a-quota limits quota-exceeded",
    "troubleshooting#corrupt-alarm": "corrupt",
    "kubernetes#limit-events": "protect-a-kubernetes-cluster-from-its-events",
    "kubernetes#host-many-control-planes": "host-many-control-planes-on-one-cluster",
    "special-cases#memory-limits": "memory",
  },
  states: { "#conditions": "doctor-checks" },
  tls: {
    "#use-your-own-certificates": `create-certificates certificates-directory mutual-tls three-members-with-mutual-tls-and-users
      add-a-member-with-tls one-more-member clients client-certificates browsers from-http-to-https
      enable-tls-on-a-running-cluster`,
    "#renew-certificates": "new-certificates",
    "#certificate-requirements": "certificates-from-other-cas",
    "flags#security": "the-flags tls-flags",
    "troubleshooting#clients-cannot-connect": "when-a-connection-is-refused connection-errors",
  },
  troubleshooting: {
    "#diagnostic-commands": "status top doctor sql",
    "#slow-requests": "why-is-it-slow causes-of-high-latency request-stages",
    "#writes-fail-or-stall": "writes-are-rejected-or-stalled",
    "#permission-is-denied": "authentication-fails-or-permission-is-denied",

    "#damaged-database": "background-verification-scrub",
    "space#nospace": "database-space-exceeded",
    "restore#restore-to-a-point-in-time": "keys-were-deleted-or-overwritten-by-mistake",
    "backups#monitor-backups": "backups-are-failing-or-overdue",
  },
  upgrades: {
    changelog: `steps-by-release upgrading-to-0-5-0 upgrading-to-0-4-0 upgrading-to-0-3-0 upgrading-from-0-2-0-or-0-1-0
      from-0-1-0`,
    "changelog#breaking-changes-in-0-7-0": "upgrade-from-0-6-0",
    "changelog#breaking-changes-in-0-8-0": "upgrade-from-0-7-0",
  },
};

export interface MovedSection {
  readonly anchor: string;
  readonly href: string;
}

export function movedSectionsOf(page: string): MovedSection[] {
  return Object.entries(moved[page] ?? {}).flatMap(([link, anchors]) =>
    anchors.split(/\s+/).map((anchor) => ({ anchor, href: `/ui/help/${link.replace(/^#/, `${page}#`)}` })),
  );
}
