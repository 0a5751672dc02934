name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the soak's ledger, and build the executables and the package
        run: ./holdfast --install-only && npm run release
      - name: Check that the tag has this version
        run: test "v$(dist/holdfast-linux-amd64 version -o json | jq -r .holdfast)" = "$GITHUB_REF_NAME"
      - name: Attach them to a draft
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Holdfast ${GITHUB_REF_NAME#v}" dist/*
        env:
          GH_TOKEN: ${{ github.token }}
