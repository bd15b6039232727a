# What is published, and how to make it without GitHub: src/release/README.md
name: Release

on:
  push:
    tags: ["v*"]
  # A rehearsal, which publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  full:
    uses: ./.github/workflows/full.yml

  linux:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { target: linux-x64, runner: ubuntu-24.04 }
          - { target: linux-arm64, runner: ubuntu-24.04-arm }
    uses: ./.github/workflows/executable.yml
    with:
      target: ${{ matrix.target }}
      runner: ${{ matrix.runner }}

  # No job needs this one. A job can wait 24 hours for a runner, and timeout-minutes does not limit that wait.
  macos:
    uses: ./.github/workflows/executable.yml
    with:
      target: darwin-arm64
      runner: macos-15

  files:
    # Waiting for the tests gives macOS time to finish. Their result matters only for publishing.
    needs: [test, full, linux]
    if: ${{ !cancelled() && needs.linux.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm ci
      - name: Choose the tag
        run: |
          tag=$GITHUB_REF_NAME
          if [ "$GITHUB_EVENT_NAME" != push ]; then tag=v$(node -p 'require("./package.json").version'); fi
          echo "TAG=$tag" >> "$GITHUB_ENV"
      - uses: actions/download-artifact@v5
        with:
          pattern: executable-linux-*
          merge-multiple: true
          path: dist/executables
      - name: Download the macOS executable, if there is one
        uses: actions/download-artifact@v5
        continue-on-error: true
        with:
          name: executable-darwin-arm64
          path: dist/executables
      - name: Collect the files
        run: |
          npm run release:files -- --tag "$TAG" --repository-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          cat dist/release/NOTES.md >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist/release
          # Repeating a failed test also repeats this job.
          overwrite: true

      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - name: Build the images without pushing them
        run: |
          mkdir -p dist/images
          npm run --silent release:images -- --tag "$TAG" --repository "ghcr.io/$GITHUB_REPOSITORY" > dist/images/images.json
      - uses: actions/upload-artifact@v4
        with:
          name: images
          path: dist/images
          overwrite: true

  # The only job with write permissions. A manual run skips it, even on a tag.
  # It only signs and uploads what "files" has built. It has no checkout and installs no packages, because any code that
  # runs here can use those permissions.
  publish:
    needs: [test, full, files]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: dist/release
      - uses: actions/download-artifact@v5
        with:
          name: images
          path: dist/images

      - name: Sign the files
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/release/SHA256SUMS

      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the images
        id: images
        working-directory: dist/images
        run: |
          push() {
            skopeo copy --all --preserve-digests --digestfile digest "oci-archive:$1.tar" "docker://$2:$3"
            echo "$1-name=$2" >> "$GITHUB_OUTPUT"
            echo "$1-digest=$(cat digest)" >> "$GITHUB_OUTPUT"
          }
          # The artifact must not choose what is overwritten, so only etcd's version is taken from it.
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          etcd_version=$(jq -er '.[] | select(.stage == "etcd") | .tag | match("^[0-9.]+").string' images.json)
          push keelson "$name" "${TAG#v}"
          push etcd "$name/etcd" "$etcd_version-keelson.${TAG#v}"
      - name: Sign Keelson's image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.images.outputs.keelson-name }}
          subject-digest: ${{ steps.images.outputs.keelson-digest }}
          push-to-registry: true
      - name: Sign the image in place of etcd's
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.images.outputs.etcd-name }}
          subject-digest: ${{ steps.images.outputs.etcd-digest }}
          push-to-registry: true

      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$TAG" --verify-tag --title "Keelson ${TAG#v}" --notes-file dist/release/NOTES.md \
            dist/release/keelson-* dist/release/{LICENSE,THIRD-PARTY-NOTICES,SHA256SUMS}
