# Builds the files of a release and tests them on both architectures. For a tag, it also attests them and drafts the release.
name: release

on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      # v4.2.2
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/prepare
      # On Debian 12, the oldest system that the packages support; upgraded, because its libraries are shipped. Buildah needs the
      # privileges. No cache is restored, so that no other run can affect the files.
      - run: |
          docker run --rm --privileged --env RUSTUP_TOOLCHAIN --volume "$PWD:/skein" --workdir /skein \
            --volume /usr/local/bin/micromamba:/usr/local/bin/micromamba:ro "rust:$RUSTUP_TOOLCHAIN-bookworm" sh -ec '
              apt-get update -qq
              DEBIAN_FRONTEND=noninteractive apt-get upgrade -y -qq
              git config --global safe.directory /skein
              rustup target add aarch64-unknown-linux-gnu
              scripts/release'
      # v4.6.2
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02
        with:
          name: release
          path: target/artifacts
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  test:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, architecture: amd64, other: aarch64 }
          - { runner: ubuntu-24.04-arm, architecture: arm64, other: x86_64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    permissions:
      contents: read
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      OTHER: ${{ matrix.other }}
    steps:
      # v4.2.2
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683
        with:
          persist-credentials: false
      # v4.3.0
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093
        with:
          name: release
          path: artifacts
      - name: Run the image
        run: |
          docker load --input artifacts/skein-*-image-"$ARCHITECTURE".tar.gz
          docker run --detach --name skein "$(docker images --quiet skein)"
          timeout 60 sh -c 'until docker exec skein skein status; do sleep 1; done'
          docker rm --force skein
      # The core tests include stores that x86-64 wrote.
      - name: Test the tarballs, and the program of the Debian package
        run: |
          sudo prlimit --pid $$ --memlock=unlimited
          apt-get install --simulate ./artifacts/skein_*_"$ARCHITECTURE".deb
          dpkg-deb --extract artifacts/skein_*_"$ARCHITECTURE".deb installed
          python3 -m venv venv
          venv/bin/pip install --quiet --requirement broker/server/tests/e2e/requirements.txt
          export PATH=$PWD/venv/bin:$PATH SKEIN_BIN=$PWD/installed/usr/bin/skein SKEIN_RELEASE=artifacts
          pytest -k "not $OTHER" broker/server/tests/e2e/test_release.py
          pytest --numprocesses 4 --dist loadgroup -m core broker/server/tests/e2e

  # Only this job may sign and write, and it runs no code of the project or its dependencies.
  draft:
    if: github.event_name == 'push'
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      # v4.3.0
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093
        with:
          name: release
          path: artifacts
      # v2.4.0
      - uses: actions/attest-build-provenance@e8998f949152b193b063cb0ec769d69d929409be
        id: attest
        with:
          subject-path: artifacts/*
      - env:
          BUNDLE: ${{ steps.attest.outputs.bundle-path }}
          GH_TOKEN: ${{ github.token }}
        run: |
          cp "$BUNDLE" artifacts/provenance.sigstore.json
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/broker/docs/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" artifacts/* --repo "$GITHUB_REPOSITORY" --draft --verify-tag \
            --title "Skein ${GITHUB_REF_NAME#v}" --notes "Read the [changelog]($changelog) before you upgrade."
