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

  second:
    needs: quick
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check second

  all:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: quick
    uses: ./.github/workflows/debian.yml
    with:
      command: test/check all
      # The matrix and the fresh Debians mount file systems in a chroot.
      options: --init --privileged
