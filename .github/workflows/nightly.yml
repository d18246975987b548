# What takes too long for every change: all seeds, many crash rounds, packages, schema fuzzing.
name: nightly

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:
    inputs:
      rounds:
        description: crash rounds of each kind
        default: "50"

permissions: {}

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: read
    env:
      CRASH_ROUNDS: ${{ inputs.rounds || '50' }}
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
      - run: sudo prlimit --pid $$ --memlock=unlimited && bash .ci/run --all
        timeout-minutes: 345
      - uses: ./.github/actions/cache
        if: always()
        with:
          save: "true"
      # v7.0.0
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f
        if: failure()
        with:
          name: crash
          # The history, the broker's log and its data, of each round that failed.
          path: /tmp/skein-crash-*
          if-no-files-found: ignore
          retention-days: 30
