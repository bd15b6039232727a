/** What to do after `keelson init`. The manual's "Production setup" has the same commands. */
import { keelsonVersion } from "../../base/version";
import type { DeploymentKind } from "../../deploy/files";

const buildImage = `Build the image, in a clone of the repository:
     docker build -t keelson:${keelsonVersion} .`;

function shellWord(path: string): string {
  const word = /^\.{0,2}\/|^\.{1,2}$/.test(path) ? path : `./${path}`;
  return /^[\w./+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

const steps: Readonly<Record<DeploymentKind, (directory: string) => readonly string[]>> = {
  helm: (directory) => [
    buildImage,
    "Load the image into your cluster, or push it and set image.repository.",
    `Choose users, backups and monitoring; values.yaml lists the settings. Then:
     helm install keelson ${directory} --wait`,
  ],
  compose: (directory) => [
    buildImage,
    `Start the cluster:
     cd ${directory} && docker compose up -d --wait`,
    `Log in as root at https://127.0.0.1:2379.
     Password: secrets/shared/root-password
     CA:       secrets/certs/ca.crt`,
    "See the alerts at http://127.0.0.1:9090/alerts.",
  ],
  systemd: () => [
    "Set your host names in keelson.env, and the backup destination there and in apply.yaml.",
    `Create certificates for those names. Keep the CA keys off the members:
     keelson certs keelson-1 keelson-2 keelson-3`,
    `Copy these files and certs/NAME, as certs, to each machine. There, as root:
     install -D -m 644 keelson.sysusers /etc/sysusers.d/keelson.conf
     systemd-sysusers keelson.conf
     install -D -m 640 -g keelson -t /etc/keelson keelson.env apply.yaml
     install -D -m 640 -g keelson -t /etc/keelson/secrets secrets/*
     install -D -m 640 -g keelson -t /etc/keelson/certs certs/*
     install -D -m 644 -t /etc/systemd/system keelson.service
     systemctl enable --now --no-block keelson`,
    "Log in as root, with the password in secrets/root-password.",
  ],
  monitoring: () => [
    "Set your members and your Alertmanager in prometheus.yml.",
    "Merge prometheus.yml into Prometheus's configuration, with alerts.yaml beside it.",
    "Import dashboard.json into Grafana.",
  ],
};

export function nextSteps(kind: DeploymentKind, directory: string): string[] {
  return steps[kind](shellWord(directory)).map((step, index) => `${index + 1}. ${step}`);
}
