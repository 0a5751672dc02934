name: Soak

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  areas:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          ./holdfast --install-only
          echo "names=$(npm run --silent soak -- --list | jq -Rcn '[inputs]')" >>"$GITHUB_OUTPUT"

  soak:
    needs: areas
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.areas.outputs.names) }}
    steps:
      # The area `compatibility` checks out earlier releases.
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The area `computers` runs the checkout as another user.
      - run: chmod o+x "$HOME"
      - name: Install what the tests need
        run: ./holdfast --install-only
      - name: Run the area as root
        run: sudo env "PATH=$PATH" npm run soak -- "$AREA"
        env:
          AREA: ${{ matrix.area }}
