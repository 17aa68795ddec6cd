# The job `ci` calls .ci/run, the release command, and each night .ci/long. Its other steps only
# install what these need.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  ci:
    # Later versions of Ubuntu forbid the user namespaces that bubblewrap needs.
    runs-on: ubuntu-22.04
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mount loop devices.
      options: --privileged --init --volume /dev:/dev
    steps:
      - name: Install Debian packages
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends fio iproute2 mmdebstrap \
            qemu-system-x86 rpm systemd
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Python
        run: |
          micromamba create --yes --prefix /opt/python --channel conda-forge python=3.15 pip
          echo /opt/python/bin >>"$GITHUB_PATH"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Install Maven
        run: |
          maven=org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz
          curl --fail --silent --show-error "https://repo.maven.apache.org/maven2/$maven" | tar xzC /opt
          echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      - uses: Swatinem/rust-cache@v2
        if: github.ref_type != 'tag' && github.event_name != 'workflow_dispatch'
      - if: github.event_name != 'schedule'
        run: .ci/run
      - if: github.event_name == 'schedule'
        run: .ci/long
      - if: always() && github.event_name != 'schedule'
        uses: actions/upload-artifact@v4
        with:
          name: test-times
          path: target/test-times.tsv
      - id: release
        if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
        run: deploy/release/release.py
      - if: steps.release.outcome == 'success'
        uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  # Synod's test suite needs Linux. This job runs the programs that a developer uses on a Mac.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked -p synod-system
      - run: cargo run --locked -- demo
      - run: pip install --requirement broker/tests/interop/clients/python/pytest.txt
      - run: python -m pytest client/testing/python/tests
        env:
          PYTEST_PLUGINS: synod_testing.plugin
          PYTHONPATH: ${{ github.workspace }}/client/testing/python
          SYNOD_BINARY: ${{ github.workspace }}/target/debug/synod
