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
  # This directory is on the same machine as the data. To survive the loss of the machine, add s3://BUCKET/PREFIX.
  to: ["@DIRECTORY@/backups"]
