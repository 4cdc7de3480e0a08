// npm run test:systemd [-- --debian 11|12|13 --node PATH --packages DIR --list WORD ...]: operates clusters as the
// manual says, on machines with a real systemd, while clients write. With words, it runs only the groups whose title
// contains one of them. The machines are containers in namespaces of this process, which end with it.

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { licensedNode } from '../../tools/licensed-node.ts'
import { loginShells } from './groups/hardened.ts'
import { createImage, installTools } from './machines/image.ts'
import { namespaces } from './machines/site.ts'
import { runGroups, titles } from './scenario.ts'

const run = promisify(execFile)

const { values, positionals: words } = parseArgs({
  options: {
    debian: { type: 'string', default: '12' },
    node: { type: 'string' },
    packages: { type: 'string' },
    list: { type: 'boolean' },
    site: { type: 'string' },
  },
  allowPositionals: true,
})
const chosen = titles.filter((title) => words.length === 0 || words.some((word) => title.includes(word)))
for (const word of words)
  assert.ok(
    chosen.some((title) => title.includes(word)),
    `No group has "${word}" in its title. Choose from:\n${titles.join('\n')}`,
  )

if (values.list) {
  console.log(chosen.join('\n'))
  process.exit()
}
if (values.site !== undefined) {
  const failed = await runGroups(JSON.parse(values.site), chosen)
  for (const title of failed) console.error(`Failed: ${title}`)
  process.exit(failed.length === 0 ? 0 : 1)
}
if (process.platform !== 'linux' || process.getuid?.() !== 0) {
  console.log('Skipped: the machines of this test need Linux and root. Run it with sudo.')
  process.exit(process.env.CI === 'true' ? 1 : 0)
}
await installTools()
const image = await createImage(values.debian)
const imageWithNode = chosen.includes('The npm package') ? await createImage(values.debian, 'nodejs') : image
const imageWithShells = chosen.includes('Hardened machines') ? await createImage(values.debian, ...loginShells) : image
const kinds = chosen.includes('The archive') ? 'deb,npm,archive' : 'deb,npm'
const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-systemd-'))
try {
  if (values.packages === undefined) {
    const node = values.node ?? (await licensedNode(directory))
    await run('npm', ['run', 'package', '--', '--node', node, '--only', kinds])
  }
  await cp(values.packages ?? 'dist/packages', directory, { recursive: true })
  const site = JSON.stringify({ image, imageWithNode, imageWithShells, directory })
  const program = [process.execPath, '--enable-source-maps', String(process.argv[1]), '--site', site, ...words]
  const inside = spawn('unshare', [...namespaces, ...program], { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => inside.kill('SIGKILL'))
  const [exitCode] = await once(inside, 'exit')
  process.exitCode = exitCode ?? 1
} finally {
  await rm(directory, { recursive: true, force: true })
}
