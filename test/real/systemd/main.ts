// npm run test:systemd [-- --debian 11|12|13 --node PATH WORD ...]: runs every runbook of docs/ from the deb, on
// machines with a real systemd, while clients write. With words, it runs only the steps whose title contains one of
// them. The machines are containers in namespaces of this process, which end with it.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import {
  buildPreviousRelease,
  previousClusterVersion,
  releaseOf,
  versionOfRelease,
} from '../../../scripts/harness/previous-release.ts'
import { createImage, installTools } from './machines/image.ts'
import { isChosen, runRunbooks } from './machines/scenario.ts'

const run = promisify(execFile)

const { values, positionals } = parseArgs({
  options: {
    debian: { type: 'string', default: '12' },
    node: { type: 'string', default: process.execPath },
    site: { type: 'string' },
  },
  allowPositionals: true,
})

if (values.site !== undefined) {
  await runRunbooks(JSON.parse(values.site), positionals)
  process.exit()
}
if (process.platform !== 'linux' || process.getuid?.() !== 0) {
  console.log('Skipped: the machines of this test need Linux and root. Run it with sudo.')
  process.exit()
}
await installTools()
const image = await createImage(values.debian)
const imageWithNode = isChosen('The npm package', positionals) ? await createImage(values.debian, 'nodejs') : image
// As in docs/operate/installing.md.
await run('npm', ['run', 'package', '--', '--node', values.node])
const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-systemd-'))
try {
  await cp('dist/packages', directory, { recursive: true })
  if (isChosen('Move from npm to the deb', positionals)) await packOldRelease(join(directory, 'old.tgz'))
  if (isChosen('The previous release is upgraded', positionals)) await buildPreviousDeb(join(directory, 'previous.deb'))
  const site = JSON.stringify({ image, imageWithNode, directory })
  const program = [process.execPath, String(process.argv[1]), '--site', site, ...positionals]
  const namespaces = ['--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc']
  const inside = spawn('unshare', [...namespaces, ...program], { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => inside.kill('SIGKILL'))
  const [exitCode] = await once(inside, 'exit')
  process.exitCode = exitCode ?? 1
} finally {
  await rm(directory, { recursive: true, force: true })
}

async function buildPreviousDeb(file: string): Promise<void> {
  const { directory: cwd } = await buildPreviousRelease(previousClusterVersion())
  try {
    // The copy has no history, from which the build would take the time of its files.
    const env = { ...process.env, SOURCE_DATE_EPOCH: '1700000000' }
    await run('npm', ['run', 'package', '--', '--node', resolve(values.node)], { cwd, env })
    const packages = join(cwd, 'dist/packages')
    await cp(join(packages, String((await readdir(packages)).find((name) => name.endsWith('.deb')))), file)
  } finally {
    await rm(cwd, { recursive: true })
  }
}

/** The move begins with the runbook of release 0.6, which installs with npm and without tokens. */
async function packOldRelease(file: string): Promise<void> {
  const { directory: cwd } = await buildPreviousRelease(releaseOf(versionOfRelease['0.6.0']))
  const packed = `${file}.packed`
  try {
    await mkdir(packed)
    await run('npm', ['pack', '--ignore-scripts', '--pack-destination', packed], { cwd })
    await rename(join(packed, String((await readdir(packed))[0])), file)
  } finally {
    await rm(cwd, { recursive: true })
  }
}
