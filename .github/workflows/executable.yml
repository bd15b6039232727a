# Builds one executable of a release. The AOT compiler cannot cross-compile, so each platform builds its own.
name: Executable

on:
  workflow_call:
    inputs:
      target:
        type: string
        required: true
      runner:
        type: string
        required: true

permissions:
  contents: read

jobs:
  build:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm ci
      - name: Build the executable, and run the quick start's first steps
        env:
          TARGET: ${{ inputs.target }}
        run: |
          executable="dist/executables/keelson-$(node -p 'require("./package.json").version')-$TARGET"
          npm run build -- --outfile "$executable"
          npx bun test/release/run.ts "$executable"
          "$executable" --version | cat - "$executable.sha256" > "$executable.txt"
      # Whatever is uploaded may be published, so this must run only if the previous step has succeeded.
      - uses: actions/upload-artifact@v4
        with:
          name: executable-${{ inputs.target }}
          path: dist/executables
          overwrite: true
