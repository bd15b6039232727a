# Shows what an update of Bun would break, before a security fix makes it urgent. See src/runtime.md.
name: Newest Bun

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  CI: "true"

jobs:
  test:
    name: Quick, protocol and limit tests
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # The tests install Debian's packages, and mount small file systems.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: test/tools/etcd/go.mod
          cache-dependency-path: test/tools/etcd/go.sum
      - run: npm ci
      - run: npm run test:newest-bun
