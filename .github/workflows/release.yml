# What is published, and how to make it without GitHub: src/release/README.md
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/test.yml

  full:
    uses: ./.github/workflows/full.yml

  # The AOT compiler cannot cross-compile, so each platform builds its own executable.
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { target: linux-x64, runner: ubuntu-24.04 }
          - { target: linux-arm64, runner: ubuntu-24.04-arm }
          - { target: darwin-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
          package-manager-cache: false
      - run: npm ci
      - name: Build the executable, and run the README's first steps
        run: |
          executable="dist/executables/keelson-${TAG#v}-${{ matrix.target }}"
          npm run build -- --outfile "$executable"
          npx bun test/release/run.ts "$executable"
          "$executable" --version | cat - "$executable.sha256" > "$executable.txt"
      - uses: actions/upload-artifact@v4
        with:
          name: executable-${{ matrix.target }}
          path: dist/executables

  files:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
          package-manager-cache: false
      - run: npm ci
      - uses: actions/download-artifact@v5
        with:
          pattern: executable-*
          merge-multiple: true
          path: dist/executables
      - run: npm run release:files -- --tag "$TAG" --repository-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist/release

  publish:
    needs: [test, full, files]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
          package-manager-cache: false
      - run: npm ci
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: dist/release

      - name: Sign the files
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/release/SHA256SUMS

      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Build and push the images
        id: images
        run: |
          images=$(npm run --silent release:images -- --tag "$TAG" --repository "ghcr.io/$GITHUB_REPOSITORY" --push)
          echo "list=$images" >> "$GITHUB_OUTPUT"
      - name: Sign Keelson's image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ fromJSON(steps.images.outputs.list)[0].name }}
          subject-digest: ${{ fromJSON(steps.images.outputs.list)[0].digest }}
          push-to-registry: true
      - name: Sign the image in place of etcd's
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ fromJSON(steps.images.outputs.list)[1].name }}
          subject-digest: ${{ fromJSON(steps.images.outputs.list)[1].digest }}
          push-to-registry: true

      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$TAG" --verify-tag --title "Keelson ${TAG#v}" --notes-file dist/release/NOTES.md \
            dist/release/keelson-* dist/release/{LICENSE,THIRD-PARTY-NOTICES,SHA256SUMS}
