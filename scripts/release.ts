// `npm run release -- X.Y.Z [--previous COMMIT]`: sets the version everywhere, and records the previous release for the
// upgrade tests. It only prints the commands that commit, tag and publish. It writes nothing before all checks pass.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { version as current, isOlder } from '../src/common/package.ts'
import { project } from './build/compile.ts'
import { extract, inHistory } from './harness/previous-release.ts'
import { inScratchDirectory, PackagingError, run } from './package/release.ts'
import { namedReleases } from './release/list.ts'
import { readPages, withCurrentRelease } from './release/pages.ts'

const unreleased = /^## Unreleased$/m
const recorded = namedReleases.find(({ version }) => version === current)

try {
  const { version, previous } = readOptions()
  if (isPrepared(version)) console.log(`Release ${version} is already prepared.`)
  else {
    for (const [path, text] of await changesFor(version, previous)) {
      writeFileSync(join(project, path), text)
      console.log(`Changed ${path}`)
    }
  }
  console.log(nextSteps(version))
} catch (error) {
  if (!(error instanceof PackagingError)) throw error
  console.error(error.message)
  process.exitCode = 1
}

function readOptions(): { readonly version: string; readonly previous: string | undefined } {
  const usage = new PackagingError('Usage: npm run release -- X.Y.Z [--previous COMMIT]')
  try {
    const { values, positionals } = parseArgs({ options: { previous: { type: 'string' } }, allowPositionals: true })
    // npm, Debian and Python would each spell a suffix such as -rc.1 differently.
    const version = /^v?((?:(?:0|[1-9]\d{0,5})\.){2}(?:0|[1-9]\d{0,5}))$/i.exec(positionals.join(' ').trim())?.[1]
    if (version === undefined) throw usage
    return { version, previous: values.previous }
  } catch {
    throw usage
  }
}

/** Whether an earlier run has set this version, and it is not released yet. */
function isPrepared(version: string): boolean {
  return version === current && recorded === undefined && !unreleased.test(read('CHANGELOG.md'))
}

/** Returns the new text of each file that changes. */
async function changesFor(version: string, previous: string | undefined): Promise<ReadonlyMap<string, string>> {
  const refuse = (reason: string): never => {
    throw new PackagingError(`Cannot prepare release ${version}: ${reason}`)
  }
  if (!isOlder(current, version)) refuse(`package.json already has ${current}. Choose a higher version.`)
  // `git restore .` must be able to undo this command, and the printed commit must hold nothing else.
  if ((await run(['git', 'status', '--porcelain', '--untracked-files=no'])) !== '')
    refuse('some files have uncommitted changes. Commit them, or undo them with "git restore .".')
  if (!unreleased.test(read('CHANGELOG.md')))
    refuse('CHANGELOG.md has no heading "## Unreleased". Describe the changes below such a heading.')

  const changes = new Map<string, string>()
  const replace = (path: string, pattern: RegExp, replacement: string) => {
    if (read(path).search(pattern) === -1) refuse(`${path} lacks ${pattern}. Correct scripts/release.ts.`)
    changes.set(path, read(path).replace(pattern, replacement))
  }
  if (recorded === undefined) {
    const commit = await findPrevious(previous ?? `refs/tags/v${current}`, refuse)
    const clusterVersion = await clusterVersionAt(commit)
    const row = `  { version: '${current}', commit: '${commit}', clusterVersion: ${clusterVersion} },\n`
    replace('scripts/release/list.ts', /^(?=\] as const$)/m, row)
  } else if (previous !== undefined && inHistory(previous) !== recorded.commit) {
    refuse(`scripts/release/list.ts records ${current} as commit ${recorded.commit}. Leave out --previous.`)
  }

  for (const [path, text] of readPages(project)) {
    const changed = withCurrentRelease(text, [current], version)
    if (changed !== text) changes.set(path, changed)
  }
  replace('CHANGELOG.md', unreleased, `## ${version}`)
  replace('src/python/pyproject.toml', /^version = ".*"$/m, `version = "${version}"`)
  for (const path of ['package-lock.json', 'package.json'])
    replace(path, /(?<="name": "raft-sidecar",\s+"version": ")[^"]+/g, version)
  return changes
}

/** Returns the commit that has released the version in package.json. */
async function findPrevious(revision: string, refuse: (reason: string) => never): Promise<string> {
  const advice = `Fetch the tag v${current}, or name the commit of release ${current} with --previous COMMIT.`
  const commit = inHistory(revision) || refuse(`git does not know ${revision}. ${advice}`)
  // The upgrade tests must find the commit in every clone of this branch.
  await run(['git', 'merge-base', '--is-ancestor', commit, 'HEAD']).catch(() =>
    refuse(`${revision} is not in the history of this branch. Merge it first.`),
  )
  const { version } = JSON.parse(await run(['git', 'show', `${commit}:package.json`])) as { readonly version: string }
  return version === current ? commit : refuse(`${revision} has version ${version}. ${advice}`)
}

async function clusterVersionAt(commit: string): Promise<number> {
  return await inScratchDirectory(async (directory) => {
    await extract(commit, directory, ['src/common', 'package.json'])
    const file = pathToFileURL(join(directory, 'src/common/cluster-version.ts')).href
    return ((await import(file)) as { readonly newestVersion: number }).newestVersion
  })
}

function read(path: string): string {
  return readFileSync(join(project, path), 'utf8')
}

function nextSteps(version: string): string {
  return `
This command commits, tags and publishes nothing. The last row of scripts/release/list.ts is the previous release.
Set floorVersion in src/common/cluster-version.ts to its clusterVersion, the newest version of that release.
Record a cluster of that release, unless test/tools/recorded/clusters has one:

  node --import tsx test/tools/recorded/record.ts
  git add test/tools/recorded/clusters

Read "git diff", and commit:

  git commit --all --message 'release: version ${version}'

Run the closing checks in scripts/README.md. Then tag the commit that has passed them:

  git tag v${version} && git tag src/go/v${version}
  git push --atomic origin HEAD v${version} src/go/v${version}

In a fresh clone of the tag, build and publish. AMD64 and ARM64 are unpacked releases of Node.js for Linux:

  npm ci
  npm run package -- --node AMD64/bin/node
  npm run package -- --node ARM64/bin/node
  lintian dist/packages/*.deb
  npm publish ./dist/packages/raft-sidecar-${version}.tgz
  twine upload dist/packages/raft_sidecar-${version}-py3-none-any.whl

Attach all files in dist/packages to the release v${version} of the repository.`
}
