# Runs one command of check.yml on Debian or Ubuntu, as a contributor would.
name: debian

on:
  workflow_call:
    inputs:
      name:
        description: Tells the cache and the logs of this run from the others.
        type: string
        required: true
      image:
        type: string
        default: debian:12
      runner:
        type: string
        default: ubuntu-latest
      command:
        type: string
        required: true
      options:
        type: string
        # Tests kill servers, and somebody has to reap their children.
        default: --init

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    # An hour for the command, and the rest for installing.
    timeout-minutes: 75
    container:
      image: ${{ inputs.image }}
      options: ${{ inputs.options }} --shm-size=1g
    env:
      MLC_LOGS: /tmp/mlcache-logs
      MLC_CACHE: /var/cache/mlcache
      CCACHE_DIR: /var/cache/mlcache/ccache
      CCACHE_MAXSIZE: 300M
      # The compiler is installed anew for each run, so its time of change says nothing.
      CCACHE_COMPILERCHECK: '%compiler% --version'
    steps:
      - name: Install git
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      # GCC 16 and other versions of PostgreSQL come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      # Debian's Node is too old for the tests' packages from npm.
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/checkout@v4
        with:
          # The jobs "release" build the released commits.
          fetch-depth: 0
          persist-credentials: false
      # On Debian testing, test/setup installs Debian's.
      - name: Install GCC 16
        if: inputs.image != 'debian:forky'
        run: test/get-gcc /opt/gcc && echo /opt/gcc/bin >>"$GITHUB_PATH"
      - uses: actions/cache@v4
        with:
          path: /var/cache/mlcache
          key: ${{ inputs.name }}-${{ github.sha }}
          restore-keys: ${{ inputs.name }}-
      - run: ${{ inputs.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs of ${{ inputs.name }}, attempt ${{ github.run_attempt }}
          path: ${{ env.MLC_LOGS }}
