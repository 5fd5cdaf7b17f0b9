version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: {interval: weekly}
    # A compromised version is usually withdrawn within days. Security updates do not wait.
    cooldown: {default-days: 7}
    groups:
      compatible:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: rust-toolchain
    directory: /
    schedule: {interval: monthly}
  # Only the tests use these. The Go modules in e2e pin the versions that the tests are about, and are updated by hand.
  - package-ecosystem: pip
    directories: [/e2e/cases, /e2e/clients]
    schedule: {interval: monthly}
    cooldown: {default-days: 7}
    groups:
      python:
        patterns: ["*"]
