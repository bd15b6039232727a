/** Clusters without managed mode, as operators who come from etcd start them. `manual-clusters.test.ts` runs these. */

export const staticCluster = `members=m1=http://127.0.0.1:12380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380
for n in 1 2 3; do
  keelson --name m$n --data-dir m$n.keelson --initial-cluster $members \\
    --listen-client-urls http://127.0.0.1:\${n}2379 --listen-peer-urls http://127.0.0.1:\${n}2380 > m$n.log 2>&1 &
done
export ETCDCTL_ENDPOINTS=127.0.0.1:12379,127.0.0.1:22379,127.0.0.1:32379
until keelson ctl endpoint health 2> /dev/null; do sleep 1; done
keelson ctl put greeting hello
keelson ctl endpoint status --write-out=table
`;

export const joiningMember = `keelson --name m4 --data-dir m4.keelson --join http://127.0.0.1:12379 \\
  --listen-client-urls http://127.0.0.1:14379 --listen-peer-urls http://127.0.0.1:14380 > m4.log 2>&1 &
until keelson ctl member list | grep -q "m4.*false$"; do sleep 1; done
keelson ctl member list --write-out=table
`;

export const mutualTlsCluster = `members=m1=https://127.0.0.1:12380,m2=https://127.0.0.1:22380,m3=https://127.0.0.1:32380
keelson certs $members --client root --client web
for n in 1 2 3; do
  keelson --name m$n --data-dir m$n.keelson --initial-cluster $members \\
    --listen-client-urls https://127.0.0.1:\${n}2379 --listen-peer-urls https://127.0.0.1:\${n}2380 \\
    --certs-dir certs > m$n.log 2>&1 &
done
export ETCDCTL_ENDPOINTS=https://127.0.0.1:12379,https://127.0.0.1:22379,https://127.0.0.1:32379
export ETCDCTL_CACERT=certs/ca.crt ETCDCTL_CERT=certs/root.crt ETCDCTL_KEY=certs/root.key
until keelson ctl endpoint health 2> /dev/null; do sleep 1; done
for name in root web; do
  keelson ctl user add $name --no-password
  keelson ctl role add $name
  keelson ctl user grant-role $name $name
done
keelson ctl role grant-permission web --prefix readwrite web/
keelson ctl auth enable
ETCDCTL_CERT=certs/web.crt ETCDCTL_KEY=certs/web.key keelson ctl put web/greeting hello
`;

export const joiningMemberWithTls = `keelson certs m4=127.0.0.1
keelson --name m4 --data-dir m4.keelson --join https://127.0.0.1:12379 --certs-dir certs \\
  --listen-client-urls https://127.0.0.1:14379 --listen-peer-urls https://127.0.0.1:14380 > m4.log 2>&1 &
until keelson ctl member list | grep -q "m4.*false$"; do sleep 1; done
`;

export const systemdUnit = `# /etc/systemd/system/keelson.service
[Unit]
Description=Keelson
Wants=network-online.target
After=network-online.target

[Service]
Type=notify
Environment=MEMBERS=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380
Environment=NAME=m1 HOST=10.0.0.1
ExecStart=/usr/local/bin/keelson \\
  --name \${NAME} \\
  --data-dir /var/lib/keelson \\
  --listen-client-urls http://127.0.0.1:2379,http://\${HOST}:2379 \\
  --advertise-client-urls http://\${HOST}:2379 \\
  --listen-peer-urls http://\${HOST}:2380 \\
  --initial-advertise-peer-urls http://\${HOST}:2380 \\
  --initial-cluster \${MEMBERS}
StateDirectory=keelson
DynamicUser=yes
Restart=on-failure
RestartSec=10s
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`;

export const staticPod = `# /etc/kubernetes/manifests/keelson.yaml
apiVersion: v1
kind: Pod
metadata:
  name: keelson
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
    - name: keelson
      image: keelson
      securityContext: { runAsUser: 0 }
      command:
        - keelson
        - --name=NAME
        - --data-dir=/var/lib/keelson/data
        - --listen-client-urls=http://127.0.0.1:2379,http://HOST:2379
        - --advertise-client-urls=http://HOST:2379
        - --listen-peer-urls=http://HOST:2380
        - --initial-advertise-peer-urls=http://HOST:2380
        - --initial-cluster=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380
        - --listen-metrics-urls=http://127.0.0.1:2381
      livenessProbe:
        httpGet: { host: 127.0.0.1, port: 2381, path: /livez }
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 8
      startupProbe:
        httpGet: { host: 127.0.0.1, port: 2381, path: /readyz }
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 24
      volumeMounts:
        - { name: data, mountPath: /var/lib/keelson }
  volumes:
    - name: data
      hostPath: { path: /var/lib/keelson, type: DirectoryOrCreate }
`;
