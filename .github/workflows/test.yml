name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # What a new user does: the README's command as a user with sudo, in a fresh clone with an empty cache.
  demo:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Run the demo
        run: ./holdfast demo
      - name: Show what the machines are waiting for
        if: failure()
        run: |
          ./holdfast get machines demo || true
          sudo tail -n 200 ~/.local/share/holdfast/local/cloud.log
      - name: Delete the cluster
        run: ./holdfast delete cluster demo --yes

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The oldest Node that the library supports. The tests install the package with it.
      - uses: actions/setup-node@v5
        with:
          node-version: 20
          package-manager-cache: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - name: Run the tests
        run: npm test
