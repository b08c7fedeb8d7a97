# Untried: no forge has run this file.
name: tests

on:
  push:
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    steps:
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          # The check compares with the commits of .ci/passed.
          fetch-depth: 0
      - run: ./mk/test --release

  test:
    name: ./mk/test ${{ matrix.options }}
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      # Tests need /dev/kvm and namespaces, and an init that reaps their orphans.
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        options: >-
          ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '["--all"]' || '[
          "--listed-skips",
          "--listed-skips --slice module",
          "--listed-skips --slice parallel-time",
          "--listed-skips --slice figures",
          "--listed-skips --slice manager",
          "--listed-skips --slice boot-mode",
          "--listed-skips --slice site",
          "--listed-skips --slice machines",
          "--listed-skips --slice guest",
          "--listed-skips --slice checkers",
          "--listed-skips --slice server",
          "--listed-skips --slice hypervisors",
          "--accel kvm"]') }}
    env:
      TACET_CACHE: /var/cache/tacet
    steps:
      - name: Install the tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends zstd
          rustup component add clippy rustfmt
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          # The linters and the tests of an upgrade read the history.
          fetch-depth: 0
      # In mk's namespace root may write only its own folders.
      - run: chown -R root .
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: ${{ env.TACET_CACHE }}
          key: mk[${{ matrix.options }}]${{ github.run_id }}
          restore-keys: mk[${{ matrix.options }}]
      - if: matrix.options != '--all'
        run: ./mk/test ${{ matrix.options }}
        timeout-minutes: 120
      # --all can outlast a job's six hours. Without CI mk trusts its records of passed suites, so the next night goes on.
      - if: matrix.options == '--all'
        run: env -u CI timeout -k 2m 330m ./mk/test --all
      - if: ${{ !cancelled() }}
        uses: actions/cache/save@v4
        with:
          path: ${{ env.TACET_CACHE }}
          key: ${{ steps.cache.outputs.cache-primary-key }}
