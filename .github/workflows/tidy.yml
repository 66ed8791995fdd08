# The nested modules depend on the main one, so an upgrade there changes their files too. Dependabot doesn't know that.
name: Tidy

on:
  pull_request:
    paths: ["**/go.mod"]

permissions:
  actions: write
  contents: write

jobs:
  tidy:
    if: github.event.pull_request.user.login == 'dependabot[bot]'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          ref: ${{ github.head_ref }}
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make tidy
      - name: Push the result, and check it
        env:
          GH_TOKEN: ${{ github.token }}
        # The pull request only gets checks for this push after a maintainer has acted, as CONTRIBUTING.md describes.
        # The tag in the message lets Dependabot rebase over the commit.
        run: |
          if git diff --quiet; then exit; fi
          git config user.name 'github-actions[bot]'
          git config user.email '41898282+github-actions[bot]@users.noreply.github.com'
          git commit --all --message 'Tidy the nested modules' --message '[dependabot skip]'
          git push
          gh workflow run ci.yml --ref "$GITHUB_HEAD_REF"
