# Runs the checks that are too long for each change. See docs/CONTRIBUTING.md.
name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of the run to repeat. The default is a new one.

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: deployment
            command: Tools/test-deployment -k 'not helm and not test_upgrade'
          - name: upgrade
            command: Tools/test-deployment -k test_upgrade
          - name: kubernetes
            command: Tools/test-deployment -k helm
          - name: long tests
            command: Tools/test --all --long
          # Only the newest Linux delegates timestamps. The second command has an older MDS.
          - name: newest filer
            command: >-
              Tools/test --all --long --kernel newest
              --filter 'LongFilerTests/(delegatedOverwrite|ownDelegatedChanges)' &&
              LAB_FILER_KERNEL=$PWD/.build-kernels/newest Tools/test --all --long
              --filter LongFilerTests/delegatedOverwrite
          - name: zfs
            command: >-
              Tools/test --target Smoke --build-only &&
              Tests/Deployment/file-systems zfs .build-debug/release
          - name: ganesha
            command: >-
              Tools/test --target Smoke --build-only &&
              Tests/Deployment/file-systems ganesha .build-debug/release
          - name: ceph
            command: >-
              Tools/test --target Smoke --build-only &&
              Tests/Deployment/file-systems ceph .build-debug/release
          - name: histories
            command: >-
              P2PNFS_TEST_SECONDS=300 Tools/test --all
              --filter '\bDifferentialTests|FilerDifferentialTests/history|IntruderTests|MountHistoryTests|CoherenceTests/search'
          - name: fuzzers
            command: Tools/fuzz
          - name: soak
            command: Tools/bench soak
          - name: calibration
            command: Tools/bench calibration
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: swift:6.3.1-bookworm
      # The tests create namespaces, keep overlays in /tmp, and keep guests' memory in /dev/shm.
      options: --privileged --init --volume /tmp --tmpfs /dev/shm:exec
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
      - name: Check
        env:
          SEED: ${{ inputs.seed }}
          COMMAND: ${{ matrix.command }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          export P2PNFS_TEST_SEED=${SEED:-$((SRANDOM / 4 + 2))}
          echo "To repeat this run: \`P2PNFS_TEST_SEED=$P2PNFS_TEST_SEED $COMMAND\`" |
            tee -a "$GITHUB_STEP_SUMMARY"
          bash -c "$COMMAND"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: ${{ matrix.name }}
          path: |
            .build-checked/logs
            .build-file-systems/*/*.log
            .build-file-systems/*/results
            .build-fuzz/results
          include-hidden-files: true
