/** What to do after `keelson init`. */
import { keelsonVersion } from "../../base/version";
import type { DeploymentKind } from "../../deploy/files";
import type { TlsSetup } from "../../deploy/tls-lines";
import { localMembers } from "./secrets";

const getImage = `Pull the image as the release notes describe, or build it in a clone of the repository:
     docker build -t keelson:${keelsonVersion} .`;

function shellWord(path: string): string {
  const word = /^\.{0,2}\/|^\.{1,2}$/.test(path) ? path : `./${path}`;
  return /^[\w./+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

const steps: Readonly<Record<DeploymentKind, (directory: string, setup: TlsSetup) => readonly string[]>> = {
  helm: (directory) => [
    getImage,
    "Load the image into your cluster, or push it and set image.repository.",
    `Configure users, backups and monitoring in values.yaml, then install the chart:
     helm install keelson ${directory} --wait`,
  ],
  compose: (directory) => [
    getImage,
    `Start the cluster:
     cd ${directory} && docker compose up -d --wait`,
    `Sign in as root at https://127.0.0.1:2379.
     Password: secrets/shared/root-password
     CA:       secrets/certs/ca.crt`,
    "View the alerts at http://127.0.0.1:9090/alerts.",
  ],
  systemd: (_, setup) => [
    'These files start a new cluster. To keep one that you started by hand, run "keelson init systemd --install" instead.',
    "Set the host names in keelson.env, and the backup destination in both keelson.env and apply.yaml.",
    ...(setup === "secure"
      ? []
      : [
          `Create certificates for those names. Do not copy the CA keys to the members:
     keelson certs keelson-1 keelson-2 keelson-3`,
        ]),
    [
      `Copy these files to each machine${setup === "secure" ? "" : ", with its certs/NAME directory as certs"}. Then run as root:`,
      "install -D -m 644 keelson.sysusers /etc/sysusers.d/keelson.conf",
      "systemd-sysusers keelson.conf",
      "install -D -m 640 -g keelson -t /etc/keelson keelson.env apply.yaml",
      "install -D -m 640 -g keelson -t /etc/keelson/secrets secrets/*",
      ...(setup === "secure" ? [] : ["install -D -m 640 -g keelson -t /etc/keelson/certs certs/*"]),
      "install -D -m 644 -t /etc/systemd/system keelson.service",
      "systemctl enable --now --no-block keelson",
    ].join("\n     "),
    `Log in as root with the password in secrets/root-password.${setup === "secure" ? " Clients need the CA in secrets/ca.crt." : ""}`,
  ],
  local: (directory, setup) => [
    [
      "Start the members. Each writes its log next to its configuration file:",
      ...localMembers.map((name) => `keelson --config-file ${directory}/${name}.yaml &`),
    ].join("\n     "),
    `Sign in as root at https://127.0.0.1:2379/ui/.
     Password: cat ${directory}/secrets/root-password
     CA:       ${directory}/secrets/certs/ca.crt (import it into the browser)`,
    `Check the cluster:
     keelson status ${setup === "secure" ? `--cluster-secret-file ${directory}/secrets/cluster-secret` : `--certs-dir ${directory}/secrets/certs --user root`}`,
  ],
  monitoring: () => [
    "Set the addresses of the members and of Alertmanager in prometheus.yml.",
    "Merge prometheus.yml into the Prometheus configuration, and copy alerts.yaml to the same directory.",
    "Import dashboard.json into Grafana.",
  ],
  kubeadm: (directory) => [
    "Take a snapshot of etcd, and review migrate.sh.",
    "Copy migrate.sh and keelson to each control plane node. Each node must be able to pull Keelson's drop-in etcd image.",
    `Run the script there as root. Without a step, it prints what to run next:
     ${directory}/migrate.sh`,
  ],
};

export function nextSteps(kind: DeploymentKind, directory: string, setup: TlsSetup = "secure"): string[] {
  return steps[kind](shellWord(directory), setup).map((step, index) => `${index + 1}. ${step}`);
}
