// The earlier releases, oldest first. Each has a recorded cluster in test/tools/recorded/, and the tests build the last
// one. `npm run release` adds that one when it prepares the next, because a commit cannot contain its own hash.

/** `clusterVersion` is the newest that the commit supports. A row without a version lies between two releases. */
export const releases = [
  { version: '0.4.0', commit: '80d5300b1fadccdcde59ffd287bd51b8360b3071', clusterVersion: 5 },
  { version: null, commit: 'c285e477d03ad2f99a2a99bbe6d5240c289a127d', clusterVersion: 6 },
  { version: null, commit: 'a233c05dce5d2b2d286d5f9ed35794905b8997c9', clusterVersion: 7 },
  { version: null, commit: 'bc0b930d83ac8b4510cce8c383681a6f41e3323b', clusterVersion: 8 },
  { version: '0.5.0', commit: '391637eaa4a3bf7632eaab61493f1b4a37287d17', clusterVersion: 9 },
  { version: '0.6.0', commit: '297d0811a50707da755fbadfafe93dcc905bfa52', clusterVersion: 10 },
  { version: '0.7.0', commit: '723bb1f65ac571a98b7a68ad1ee4b53a011035bb', clusterVersion: 11 },
  { version: '0.8.0', commit: '490a6c651441dedb3d009e3c1cbba1718a027c83', clusterVersion: 12 },
  { version: '0.9.0', commit: 'c5447ec74c611f4c8de7de5d4b1cb65a75a50475', clusterVersion: 13 },
  { version: '0.10.0', commit: '26ce7059c99b350315a5c169cc36145693196a3c', clusterVersion: 14 },
  { version: '0.11.0', commit: 'c3808a6ee03a0cd16b0094daca8625d07a28be4c', clusterVersion: 14 },
  { version: '0.12.0', commit: 'cc51e9ca937333d2472ac0da1752e35cc492b60c', clusterVersion: 14 },
] as const

export type ReleaseName = NonNullable<(typeof releases)[number]['version']>

export const namedReleases = releases.filter((release) => release.version !== null)

/** The last release before this checkout. Its version stays in package.json until the next one is prepared. */
export const previousRelease = namedReleases.at(-1)?.version ?? releases[0].version

/** The newest cluster version that each release supports. */
export const versionOfRelease = Object.fromEntries(
  namedReleases.map(({ version, clusterVersion }) => [version, clusterVersion]),
) as Readonly<Record<ReleaseName, number>>
