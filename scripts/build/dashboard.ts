// Bundles the dashboard into one file, dist/dashboard.html. It then works under any path, and a load balancer cannot
// mix the files of two releases.

import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build, type Metafile } from 'esbuild'
import { project } from './compile.ts'

export async function buildDashboard(): Promise<Metafile> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: project,
    entryPoints: ['src/dashboard/main.tsx'],
    outdir: 'dist',
    bundle: true,
    minify: true,
    format: 'iife',
    target: ['chrome111', 'firefox115', 'safari16.4'],
    legalComments: 'none',
    logLevel: 'warning',
    metafile: true,
    write: false,
  })
  const textOf = (ending: string) => outputFiles.find(({ path }) => path.endsWith(ending))?.text.trim()
  const page = (await readFile(join(project, 'src/dashboard/page.html'), 'utf8'))
    .replace('<!-- style -->', () => `<style>${textOf('.css')}</style>`)
    .replace('<!-- script -->', () => `<script>${textOf('.js')}</script>`)
  await mkdir(join(project, 'dist'), { recursive: true })
  await writeFile(join(project, 'dist/dashboard.html'), page)
  return metafile
}
