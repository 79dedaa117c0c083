# Publishes the manual on GitHub Pages. In the repository's settings, set the source of Pages to "GitHub Actions".
name: book
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: book
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: cargo install --locked mdbook --version 0.5.2
      - run: mdbook build docs && python3 docs/book/check_links.py target/book
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/book
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5
