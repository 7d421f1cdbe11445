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
  check:
    name: check (${{ matrix.name }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: PostgreSQL 15, image: 'debian:12', runner: ubuntu-latest}
          - {name: PostgreSQL 16, image: 'ubuntu:24.04', runner: ubuntu-latest}
          - {name: PostgreSQL 17, image: 'debian:13', runner: ubuntu-latest}
          - {name: PostgreSQL 18, image: 'debian:forky', runner: ubuntu-latest}
          - {name: ARM64, image: 'debian:forky', runner: ubuntu-24.04-arm}
    uses: ./.github/workflows/debian.yml
    with:
      name: ${{ matrix.name }}
      image: ${{ matrix.image }}
      runner: ${{ matrix.runner }}
      command: test/check

  # Only Debian experimental has this one.
  check-19:
    name: check (PostgreSQL 19)
    uses: ./.github/workflows/debian.yml
    with:
      name: PostgreSQL 19
      command: test/setup matrix && test/platforms/matrix experimental first
      options: --init --privileged

  repeat:
    if: github.event_name == 'pull_request'
    uses: ./.github/workflows/debian.yml
    with:
      name: repeat
      command: test/setup && test/repeat -s ${{ github.event.pull_request.base.sha }}

  features:
    uses: ./.github/workflows/debian.yml
    with:
      name: features
      command: test/check features

  second:
    uses: ./.github/workflows/debian.yml
    with:
      name: second
      command: test/setup && test/check second

  third:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        part: [models, platforms, releases, sanitizers, sanitizers-results, long-faults, long-days, long-reads, long-results, pg-15-16, pg-17-18, pg-19, arm64]
    uses: ./.github/workflows/debian.yml
    with:
      name: third-${{ matrix.part }}
      command: test/setup && test/check third-${{ matrix.part }}
      # The matrix and the fresh Debians mount file systems in a chroot.
      options: --init --privileged
