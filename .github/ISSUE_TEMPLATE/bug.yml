name: Bug report
description: Miruvor does not do what the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Report a vulnerability in private, under Security, Advisories.
        **If data may be lost, keep every data directory and backup as it is.**
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: What did you do, what did you expect, and when did it go wrong, in UTC? Paste the exact commands and errors.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: The output of `miruvor-kvnode --version`, and your client library with its version.
      render: text
    validations:
      required: true
  - type: dropdown
    id: deployment
    attributes:
      label: How the cluster runs
      options: [miructl playground, Debian package or tarball, Helm chart, Docker or Compose, Another way]
  - type: textarea
    id: report
    attributes:
      label: Cluster report
      description: >-
        Run `miructl cluster report` while the problem lasts, and attach the archive.
        It holds the cluster's addresses, but no secret, key or value.
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        Attach the output of `journalctl -u 'miruvor-*' --utc --since -1h` from each machine.
        Read it first, because logs can contain keys and the names of users.
