# "Updating a package" in scripts/README.md has the reason for each package that is held back.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
        exclude-patterns: [bullmq]
    ignore:
      - dependency-name: bullmq-oldest
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
