name: ci

on:
  push:
  pull_request:

permissions: {}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      # v7.0.1
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1
        with:
          persist-credentials: false
          # The upgrade test builds the previous release.
          fetch-depth: 0
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/prepare
      - uses: ./.github/actions/cache
      # Ends before the job does, to leave time for saving the cache.
      - run: sudo prlimit --pid $$ --memlock=unlimited && bash .ci/run
        timeout-minutes: 165
      - uses: ./.github/actions/cache
        if: always()
        with:
          save: "true"
