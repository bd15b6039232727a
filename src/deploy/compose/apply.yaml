# Users, roles and the backup schedule. An edit takes effect when a majority of the members has restarted with it.
# A user or role that you remove from this file is then deleted.
authentication: true

users:
  - name: root
    passwordFile: secrets/shared/root-password
  # - name: app
  #   passwordFile: secrets/shared/app-password
  #   roles: [app]

# roles:
#   - name: app
#     permissions:
#       - { prefix: app/, access: readwrite }

backup:
  schedule: 1h
  logInterval: 1m
  # This volume is on the same host as the data. To survive the loss of the host, add s3://BUCKET/PREFIX.
  to: [/var/backups/keelson]
