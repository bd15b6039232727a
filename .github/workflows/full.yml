# All tests, in parts that run side by side. See test/README.md.
name: Full test

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

env:
  CI: "true"

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part:
          [
            unit,
            simulator,
            compiler,
            compat,
            console,
            faults,
            deploy,
            applications,
            kubeadm,
            interfaces,
            robustness,
            kubernetes,
            integration,
          ]
    runs-on: ubuntu-24.04
    # Some parts first build Kubernetes.
    timeout-minutes: 90
    # The tests install Debian's packages, mount small file systems and create network namespaces.
    container:
      image: node:26-bookworm
      # The nodes of the part "kubeadm" mount overlays, which cannot write to the container's own overlay.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: test/tools/etcd/go.mod
          cache-dependency-path: test/tools/*/go.sum
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: npm ci
      - run: npm run test:full -- ${{ matrix.part }}
