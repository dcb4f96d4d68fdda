# Runs every stage of Tools/test. See docs/CONTRIBUTING.md.
name: Test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  test:
    name: Build and test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: swift:6.3.1-bookworm
      # The tests create namespaces, keep overlays in /tmp, and keep guests' memory in /dev/shm.
      options: --privileged --init --volume /tmp --tmpfs /dev/shm:exec
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # GitHub sets CI, so a test that cannot run is a failure.
      - name: Test
        run: Tools/test --all
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            .build-checked/*.log
            .build-checked/logs
          include-hidden-files: true
