// The package for Python installs without a network, passes ruff and mypy, and has no circle of imports.

import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { cp, readdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import type { Bill } from '../../../../../scripts/build/bill-of-materials.ts'
import { compiledDirectory, project } from '../../../../../scripts/build/compile.ts'
import { writeWheel } from '../../../../../scripts/package/clients.ts'
import { version } from '../../../../../src/common/package.ts'
import { whyNoPython } from '../../../../tools/apps/service-process.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'
import { orInSoak, soakTest } from '../../../../tools/variants.ts'

const source = join(project, 'src/python')
const whyNo = (tool: string) => spawnSync(tool, ['--version']).status !== 0 && `needs ${tool}`

/** Before setuptools 70.1, a build also needs the package wheel. */
const probe = `
import setuptools, pip, sys
version = tuple(map(int, setuptools.__version__.split(".")[:2]))
assert sys.version_info >= (3, 10) and version >= (64, 0) and (version >= (70, 1) or __import__("wheel"))`
const builder = ['python3', '/usr/bin/python3'].find((python) => spawnSync(python, ['-c', probe]).status === 0) ?? ''
const whyNoBuilder = builder === '' && 'needs python3 with pip, setuptools and wheel'
const offline = ['--no-index', '--no-build-isolation', '--no-cache-dir', '--disable-pip-version-check']

/** In `from .a import b`, either name may be a file. Sorting fails with the files of a circle. */
const refuseCircles = `
import ast, graphlib, pathlib
graph = graphlib.TopologicalSorter()
for file in pathlib.Path("raft_sidecar").rglob("*.py"):
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.level:
            module = file.parents[node.level - 1].joinpath(*(node.module or "").split("."))
            graph.add(file.with_suffix(""), module, *(module / one.name for one in node.names))
graph.prepare()`

async function run(cwd: string, program: string, ...given: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, given, { cwd })).stdout
  } catch (error) {
    return assert.fail(`${error}\n${(error as { stdout?: string }).stdout}`)
  }
}

/** A build writes into its folder. */
async function copyOfSource(t: TestContext): Promise<string> {
  const directory = await temporaryDirectory(t)
  await cp(source, join(directory, 'src/python'), { recursive: true })
  return directory
}

async function assertInstalls(directory: string, requirement: string): Promise<void> {
  const target = join(directory, 'installed')
  await run(directory, builder, '-m', 'pip', 'install', ...offline, '--no-compile', '--target', target, requirement)
  const filesIn = async (folder: string) =>
    (await readdir(join(folder, 'raft_sidecar'), { recursive: true })).filter((file) => !file.includes('__pycache__'))
  assert.deepEqual((await filesIn(target)).sort(), (await filesIn(source)).sort())
  // Without the site packages, a dependency would be missing.
  const program = `
import importlib.metadata, raft_sidecar.hooks, raft_sidecar.testing
own = importlib.metadata.distribution("raft-sidecar")
print(own.version, own.requires, own.metadata["License"], own.metadata["License-File"])`
  const { license } = JSON.parse(await readFile(join(project, 'package.json'), 'utf8')) as Record<string, string>
  assert.equal(await run(target, builder, '-SBc', program), `${version} None ${license} LICENSE\n`)
}

describe('the package for Python', { skip: whyNoPython() }, () => {
  soakTest('installs from a wheel that is built from its source archive', { skip: whyNoBuilder }, async (t) => {
    const directory = await copyOfSource(t)
    const build = 'import setuptools.build_meta as backend; backend.build_sdist("../..")'
    await run(join(directory, 'src/python'), builder, '-c', build)
    const find = async (ending: string) => (await readdir(directory)).find((name) => name.endsWith(ending)) ?? ending
    await run(directory, builder, '-m', 'pip', 'wheel', ...offline, await find('.tar.gz'))
    await assertInstalls(directory, await find('-py3-none-any.whl'))
  })

  it('has a wheel with a bill of materials, and two builds give the same bytes', { skip: whyNoBuilder }, async (t) => {
    const build = async () => writeWheel({ directory: await temporaryDirectory(t), timeS: 1_800_000_000 })
    const [wheel, again] = [await build(), await build()]
    assert.ok((await readFile(wheel)).equals(await readFile(again)))
    const directory = dirname(wheel)
    await assertInstalls(directory, wheel)
    // This fails for a file whose hash in RECORD is missing or wrong.
    await run(directory, builder, '-m', 'wheel', 'unpack', wheel)
    const path = `installed/raft_sidecar-${version}.dist-info/sboms/raft-sidecar.cdx.json`
    const { metadata, components } = JSON.parse(await readFile(join(directory, path), 'utf8')) as Bill
    assert.deepEqual([metadata.component.purl, components], [`pkg:pypi/raft-sidecar@${version}`, []])
  })

  soakTest('installs from a git URL', { skip: whyNoBuilder || whyNo('git') }, async (t) => {
    const directory = await copyOfSource(t)
    const git = (...given: string[]) =>
      run(directory, 'git', '-c', 'user.name=test', '-c', 'user.email=test@example.com', ...given)
    await git('init')
    await git('add', '.')
    await git('commit', '--no-gpg-sign', '--message', 'test')
    await assertInstalls(directory, `git+file://${directory}#subdirectory=src/python`)
  })

  it('passes ruff check and ruff format', { skip: whyNo('ruff') }, async () => {
    const options = [
      '--no-cache',
      '--config',
      'pyproject.toml',
      '.',
      join(project, 'docs/examples'),
      join(project, 'test/tools/languages'),
      import.meta.dirname,
    ]
    await run(source, 'ruff', 'check', ...options)
    await run(source, 'ruff', 'format', '--check', ...options)
  })

  it('has no circle of imports, not even for types', async () => {
    await run(source, 'python3', '-c', refuseCircles)
  })

  it('passes mypy --strict, which finds the mistakes in a typed program', { skip: whyNo('mypy') }, async () => {
    const program = join(project, 'test/real/slow/languages/python/typed_program.py')
    await run(source, 'mypy', '--strict', '--cache-dir', join(compiledDirectory, 'mypy'), 'raft_sidecar', program)
  })

  for (const platform of orInSoak(['win32'], ['darwin', 'win32']))
    it(`uses nothing that Python lacks on ${platform}`, { skip: whyNo('mypy') }, async () => {
      const cache = join(compiledDirectory, `mypy-${platform}`)
      await run(source, 'mypy', '--strict', '--platform', platform, '--cache-dir', cache, 'raft_sidecar')
    })
})
