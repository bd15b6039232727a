/**
 * Path prefixes of the system tests that run only in `npm run test:full`. Choose them by the CPU time that the
 * runner prints. `test/suites.test.ts` checks that every subject keeps a system test in CI.
 */
export const fullOnlyPaths: readonly string[] = [
  // Searches and matrices
  "test/compat/certificates/matrix",
  "test/compat/stored-state-restores",
  "test/conformance/integration/",
  "test/conformance/kubernetes/",
  "test/conformance/robustness/matrix",
  "test/rest/round-trip",
  "test/sim/batch",

  // Upgrades from older releases
  "test/compat/file-recipients",
  "test/compat/managed-upgrade",
  "test/compat/migration/weak-freeze",
  "test/compat/mixed-guard",
  "test/compat/mixed-writers",
  "test/compat/released-settings",
  "test/compat/secure-move",

  // Deployments
  "test/applications/",
  "test/compat/manual-clusters",
  "test/compat/migration/kubeadm",
  "test/compat/package",
  "test/deploy/chart/scenario",
  "test/deploy/chart/values",
  "test/deploy/clients",
  "test/deploy/journey/",
  "test/deploy/kubernetes/secret-rotation",
  "test/deploy/machines/",
  "test/deploy/systemd/install",

  // axe, and long sessions in a browser
  "test/console/activity",
  "test/console/backups",
  "test/console/every-page",
  "test/console/executable",
  "test/console/growth",
  "test/console/jobs",
  "test/console/key-tools",
  "test/console/keys-browser",
  "test/console/member-changes",
  "test/console/membership",
  "test/console/partial-updates",
  "test/console/quotas",
  "test/console/roles",
  "test/console/snapshot-browser",
  "test/console/space",
  "test/console/users",
  "test/console/without-scripts",

  // Longer tests of features that also have shorter ones
  "test/bench/profiles",
  "test/compat/join",
  "test/compat/migration/overlapping",
  "test/compat/migration/preparation",
  "test/compat/migration/runbooks",
  "test/compat/secure-clocks",
  "test/compat/three",
  "test/console/member-choice",
  "test/faults/bad-link-minio",
  "test/faults/everything/migration",
  "test/faults/overload",
  "test/faults/restore.",
  "test/faults/slow-archive",
  "test/faults/status-evidence",
  "test/faults/trial-restore",
  "test/rest/backup-commands",
  "test/terminal/demo",
  "test/terminal/etcdctl",
  "test/terminal/variables",
];
