# The gate for every change. Its seeds are fixed.
name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  stages:
    strategy:
      fail-fast: false
      matrix:
        stage:
          - check
          - faults
          - quick
          - workflows
          - mac
          - systemd
          - faults-listener
          - newest
          - slow
          - long
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}

  # The two commands of the README.
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    env:
      # Otherwise the tests that need Linux would fail the run by being skipped.
      CI: 'false'
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm ci && npm run demo
      - run: npm ci && npm test
