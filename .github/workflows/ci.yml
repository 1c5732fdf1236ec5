name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6 # it caches the modules and the compiled packages
        with:
          go-version-file: go.mod
      - run: make unit check

  client:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false # the tests compare files
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: go run ./cmd/build native
      - run: bin/minictl --version
      - run: testing/client-packages.sh | xargs go test -tags no_rdt -short

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The tests need Debian's packages, and root with namespaces and cgroups. Their data cannot lie on the container's overlay.
    container:
      image: golang:1.26-bookworm
      options: --privileged --cgroupns=host --init
      volumes: [/tmp, /var/tmp, "/lib/modules:/lib/modules:ro"]
    env:
      GOTOOLCHAIN: auto
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          fetch-depth: 0 # the upgrade test builds the last release
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: test-output
          path: bin/test

  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make release
      - name: Check that the tag is the number in the source
        if: github.ref_type == 'tag'
        run: bin/minictl --version | grep -F "version ${GITHUB_REF_NAME#v}+"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: bin/release
          if-no-files-found: error

  publish:
    if: github.ref_type == 'tag'
    needs: [quick, client, test, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: release
      - name: Take the notes from the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >notes.md
          test -s notes.md
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "minictl ${GITHUB_REF_NAME#v}" --notes-file notes.md release/*
        env:
          GH_TOKEN: ${{ github.token }}
