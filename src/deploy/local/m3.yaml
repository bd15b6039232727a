# One of three members on this machine. Start it with: keelson --config-file m3.yaml
name: m3
data-dir: "@DIRECTORY@/data/m3"
listen-client-urls: https://127.0.0.1:32379
listen-peer-urls: https://127.0.0.1:32380

# Managed mode: the members form the cluster, and a member with an empty data directory is replaced automatically.
peers: 127.0.0.1:2380,127.0.0.1:22380,127.0.0.1:32380
# @TLS@
apply-file: "@DIRECTORY@/apply.yaml"
# If all data directories are lost, the members wait instead of starting empty. Then set restore-from to this path.
prevent-empty-start: "@DIRECTORY@/backups"
auto-compaction-retention: 24h
log-outputs: ["@DIRECTORY@/m3.log"]
enable-log-rotation: true
