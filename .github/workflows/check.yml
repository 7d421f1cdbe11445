name: check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  quick:
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check quick

  check:
    needs: quick
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check

  features:
    needs: quick
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check features

  second:
    needs: quick
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check second

  third:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: quick
    strategy:
      fail-fast: false
      matrix:
        part: [models, platforms, releases, sanitizers, sanitizers-results, long-faults, long-days, long-reads, long-results, pg-15-16, pg-17-18, pg-19, arm64]
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check third-${{ matrix.part }}
      # The matrix and the fresh Debians mount file systems in a chroot.
      options: --init --privileged
