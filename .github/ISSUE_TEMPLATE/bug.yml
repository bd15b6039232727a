name: Bug report
description: Keelson does not behave as the manual says, or as etcd does.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report a vulnerability in private instead, in the tab Security. Remove secrets from everything that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: Include the members' flags, the client, and how Keelson is deployed.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Output of `keelson version`
      render: text
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of `keelson doctor`
      description: >-
        Run `keelson doctor --endpoints HOST:2379`. If the member does not start, run `keelson doctor DATA_DIRECTORY`.
        The output contains addresses and paths.
      render: text
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: The lines from around that time, from each member.
      render: text
