# Runs one stage of .ci/run on Debian 12, after the stages that install its tools.
name: Stage
on:
  workflow_call:
    inputs:
      stage: {type: string, required: true}
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: node:26-bookworm
      # The tests create network namespaces, loop devices and machines with systemd. Those machines need an overlay in
      # /tmp, which cannot lie on the container's own overlay.
      options: --privileged --init --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      # The container runs as root, and the checkout belongs to another user.
      - run: git config --system --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          generate-run-shell: false
      - run: .ci/run install
      - run: .ci/run "$STAGE"
        env:
          STAGE: ${{ inputs.stage }}
