# Users, roles and the backup schedule. An edit takes effect when a majority of the members has restarted with it.
# A user or role that you remove from this file is then deleted.
authentication: true

users:
  - name: root
    passwordFile: secrets/root-password
  # - name: app
  #   passwordFile: secrets/app-password
  #   roles: [app]

# roles:
#   - name: app
#     permissions:
#       - { prefix: app/, access: readwrite }

backup:
  schedule: 1h
  logInterval: 1m
  # The leader writes the backups. Mount the same network file system here on all machines, or use s3://BUCKET/PREFIX.
  to: [/var/backups/keelson]
