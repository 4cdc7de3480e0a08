# Searches for new failures with fresh seeds. A failure prints the command that replays it.
name: Soak
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  stages:
    strategy:
      fail-fast: false
      matrix:
        stage: [soak-tests, soak-newest, soak-random, soak-faults, soak-bugs, soak-seeds]
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}
