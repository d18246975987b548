# Nightly benchmarks. perf/README.md describes the page, and how to serve it.
name: benchmark

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      scenarios:
        description: For the dedicated runner; smoke, standard, full, or names of scenarios
        default: standard

permissions: {}

concurrency:
  group: benchmark

env:
  PAGE_BRANCH: benchmark-page

jobs:
  measure:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      # v7.0.1
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1
        with:
          persist-credentials: false
          # Also fetches the branch of the page.
          fetch-depth: 0
      - name: restore the history
        run: |
          mkdir "$RUNNER_TEMP/page"
          if git show-ref --quiet --verify "refs/remotes/origin/$PAGE_BRANCH"; then
            git show "origin/$PAGE_BRANCH:history.json" >"$RUNNER_TEMP/page/history.json"
          fi
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/cache
      - run: ./scripts/setup build
      - run: ./perf/brokers/install mosquitto
      - name: measure
        # Naming the shell turns on pipefail.
        shell: bash
        run: |
          sudo prlimit --pid $$ --memlock=unlimited
          ./perf/benchmark.py "$RUNNER_TEMP/page" | sed 's/^/    /' | tee --append "$GITHUB_STEP_SUMMARY"
      # v7.0.0
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f
        if: always()
        with:
          name: page
          path: ${{ runner.temp }}/page
          retention-days: 90

  # A job of its own, so that nothing that is built or measured gets write access.
  publish:
    needs: measure
    if: github.event_name == 'schedule' || github.ref_name == github.event.repository.default_branch
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      pages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      # v8.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c
        with:
          name: page
      - run: gh auth setup-git
      # The branch has a single commit, so that clones do not grow; history.json has the earlier results.
      - name: replace the branch
        run: |
          # Outside the artifact, which must not supply hooks or configuration.
          export GIT_DIR="$RUNNER_TEMP/page.git" GIT_WORK_TREE="$PWD"
          git init --quiet --initial-branch "$PAGE_BRANCH"
          touch .nojekyll
          git add .
          git -c user.name=benchmark -c user.email=benchmark@users.noreply.github.com \
            commit --quiet --message "Benchmark of $GITHUB_SHA"
          git push --force "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$PAGE_BRANCH"
      # A push with the workflow's token need not start a build of the site.
      - name: update GitHub Pages
        run: |
          if [ "$(gh api "repos/$GITHUB_REPOSITORY/pages" --jq .source.branch)" = "$PAGE_BRANCH" ]; then
            gh api --method POST "repos/$GITHUB_REPOSITORY/pages/builds"
          else
            echo "::notice::To serve the page, let GitHub Pages deploy from the branch $PAGE_BRANCH."
          fi

  # The full comparison on a dedicated machine. Give a runner the labels below; it needs Linux 6.1 or newer, Debian or
  # Ubuntu, rustup, root without a password, and nothing else to do.
  compare:
    # Without such a runner, the job would wait for one.
    if: vars.BENCHMARK_RUNNER == 'yes'
    runs-on: [self-hosted, linux, benchmark]
    timeout-minutes: 120
    permissions:
      contents: read
    env:
      SCENARIOS: ${{ inputs.scenarios || 'standard' }}
    steps:
      # v7.0.1
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: ./scripts/setup build
      - run: ./perf/brokers/install mosquitto nats rumqttd
      - run: cargo build --locked --profile dist -p broker-server -p loadgen-cli -p perf
      # In one step: the limit of open files is set for this step's shell.
      - name: compare
        run: |
          sudo ./scripts/tune-host --apply
          ./target/dist/perf compare --brokers skein,mosquitto,rumqttd,nats \
            --scenarios "$SCENARIOS" --out comparison
      - run: cat comparison/report.md >>"$GITHUB_STEP_SUMMARY"
        if: always()
      - run: sudo ./scripts/tune-host --revert
        if: always()
      # v7.0.0
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f
        if: always()
        with:
          name: comparison
          # The reports, and beside them those of the load generator with their histograms.
          path: comparison
          if-no-files-found: ignore
          retention-days: 90
