# Three Keelson members with TLS, authentication, backups and Prometheus. `keelson init compose` has created secrets/.
#
#   docker compose up -d --wait
#   docker compose --profile grafana up -d    # port 3000; the password is in secrets/grafana/admin-password
#
# To upgrade, first change the image: set KEELSON_IMAGE in .env, or run the new release's `keelson init compose .`.
# To apply a change, run `docker compose up -d --wait keelson-1`, and repeat it for each member.
# After an edit of apply.yaml, run `docker compose up -d --wait --force-recreate keelson-1` instead.
# After you add a file to secrets/shared/, run `keelson init compose .` to set its permissions.
#
# To enable encryption at rest, run these commands, and keep copies of both keys elsewhere:
#
#   keelson keygen secrets/shared/master-key
#   keelson keygen --age ../backup.key
#   echo "ENCRYPTION_KEY=master-key" >> .env
#   echo "BACKUP_RECIPIENT=$(grep -o 'age1.*' ../backup.key)" >> .env
#   keelson init compose .

x-member: &member
  image: ${KEELSON_IMAGE:-keelson:@VERSION@}
  command:
    - --peers=keelson-1,keelson-2,keelson-3
    - --cluster-size=3
    - --cluster-secret-file=/etc/keelson/secrets/shared/cluster-secret
    - --certs-dir=/etc/keelson/certs
    # Clients log in with a password. Remove this line to require client certificates.
    - --client-cert-auth=false
    - --apply-file=/etc/keelson/apply.yaml
    - --listen-client-urls=https://0.0.0.0:2379
    - --listen-metrics-urls=http://0.0.0.0:2381
    # If all data volumes are lost, the members wait until you run: RESTORE_FROM=/var/backups/keelson docker compose up -d
    - --restore-from=${RESTORE_FROM:-}
  environment:
    # Encryption at rest. Set these in .env. Keys are file names in secrets/shared/; a KMS socket must be mounted.
    KEELSON_ENCRYPTION_KEY_FILE: ${ENCRYPTION_KEY:+/etc/keelson/secrets/shared/}${ENCRYPTION_KEY:-}
    KEELSON_ENCRYPTION_OLD_KEY_FILE: ${ENCRYPTION_OLD_KEY:+/etc/keelson/secrets/shared/}${ENCRYPTION_OLD_KEY:-}
    KEELSON_ENCRYPTION_KMS_ENDPOINT: ${ENCRYPTION_KMS_ENDPOINT:-}
    KEELSON_BACKUP_RECIPIENT: ${BACKUP_RECIPIENT:-}
    KEELSON_RESTORE_IDENTITY_FILE: ${RESTORE_IDENTITY:+/etc/keelson/secrets/shared/}${RESTORE_IDENTITY:-}
    # Images up to 0.8.0 set these for a single member. An upgrade and a rollback run such an image with this file.
    ETCD_LISTEN_CLIENT_URLS: ""
    ETCD_ADVERTISE_CLIENT_URLS: ""
    # Set this in .env before an upgrade, so that you can roll it back.
    KEELSON_HOLD_FEATURE_LEVEL: ${KEELSON_HOLD_FEATURE_LEVEL:-}
    # For commands in `docker compose exec`.
    ETCDCTL_ENDPOINTS: https://localhost:2379
    ETCDCTL_CACERT: /etc/keelson/certs/ca.crt
  healthcheck:
    test: [CMD, keelson, health]
    interval: 10s
    timeout: 5s
    start_period: 5m
  restart: unless-stopped
  stop_grace_period: 15s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    core: 0
  logging: &logging
    driver: json-file
    options: { max-size: 20m, max-file: "5" }

services:
  keelson-1:
    <<: *member
    hostname: keelson-1
    ports: ["127.0.0.1:2379:2379"]
    volumes:
      - data-1:/var/lib/keelson
      - ./secrets/certs/keelson-1:/etc/keelson/certs:ro,z
      - &secrets ./secrets/shared:/etc/keelson/secrets/shared:ro,z
      - &apply ./apply.yaml:/etc/keelson/apply.yaml:ro,z
      - &backups backups:/var/backups/keelson

  keelson-2:
    <<: *member
    hostname: keelson-2
    ports: ["127.0.0.1:22379:2379"]
    volumes:
      - data-2:/var/lib/keelson
      - ./secrets/certs/keelson-2:/etc/keelson/certs:ro,z
      - *secrets
      - *apply
      - *backups

  keelson-3:
    <<: *member
    hostname: keelson-3
    ports: ["127.0.0.1:32379:2379"]
    volumes:
      - data-3:/var/lib/keelson
      - ./secrets/certs/keelson-3:/etc/keelson/certs:ro,z
      - *secrets
      - *apply
      - *backups

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - prometheus:/prometheus
      - ./monitoring:/etc/prometheus:ro,z
    healthcheck:
      test: [CMD, promtool, check, ready]
      interval: 10s
      timeout: 5s
      start_period: 1m
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging: *logging

  grafana:
    profiles: [grafana]
    image: grafana/grafana:12.1.1
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/grafana/admin-password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/keelson.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - grafana:/var/lib/grafana
      - ./secrets/grafana:/run/grafana:ro,z
      - ./grafana/datasources.yaml:/etc/grafana/provisioning/datasources/keelson.yaml:ro,z
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/keelson.yaml:ro,z
      - ./monitoring/dashboard.json:/etc/grafana/dashboards/keelson.json:ro,z
    restart: unless-stopped
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging: *logging

# `docker compose down --volumes` deletes all of these, including the backups.
volumes:
  data-1:
  data-2:
  data-3:
  backups:
  prometheus:
  grafana:
