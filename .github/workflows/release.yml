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
    timeout-minutes: 360
    permissions:
      contents: read
    steps:
      # v7.0.1
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1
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
      # v7.0.0
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f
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
      # v7.0.1
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1
        with:
          persist-credentials: false
      # v8.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c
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
          pipx run uv venv --seed venv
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
      # v8.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c
        with:
          name: release
          path: artifacts
      # v4.1.0
      - uses: actions/attest-build-provenance@a2bbfa25375fe432b6a289bc6b6cd05ecd0c4c32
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
