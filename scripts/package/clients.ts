// The packages that applications install: the npm package, which also has the program, and the wheel for Python.

import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { version } from '../../src/common/package.ts'
import { billName, billOfMaterials } from '../build/bill-of-materials.ts'
import { project } from '../build/compile.ts'
import { type Destination, inScratchDirectory, normalise, PackagingError, run } from './release.ts'

interface Packed {
  readonly filename: string
  readonly files: readonly { readonly path: string }[]
}

/** Returns the path of the file. The project must have been built, with its types. */
export async function writeNpmPackage({ directory, timeS }: Destination): Promise<string> {
  // npm 10 runs the script `prepare` despite --ignore-scripts. In the foreground, its output would precede the JSON.
  const json = await run(['npm', 'pack', '--ignore-scripts', '--foreground-scripts=false', '--dry-run', '--json'])
  // npm 12 prints an object with one property for each package, and earlier releases print an array.
  const [packed] = Object.values(JSON.parse(json)) as [Packed]
  // The scripts need files that only a clone has, so `prepare` would fail in the copy.
  const { scripts, ...manifest } = JSON.parse(await readFile(join(project, 'package.json'), 'utf8'))
  // npm keeps the modes of the files, which depend on the umask of the clone.
  await inScratchDirectory(async (copy) => {
    for (const { path } of packed.files) await cp(join(project, path), join(copy, path))
    await writeFile(join(copy, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
    await normalise(copy, timeS)
    await run(['npm', 'pack', '--pack-destination', directory], copy)
  })
  return join(directory, packed.filename)
}

/** Returns the path of the file. */
export async function writeWheel({ directory, timeS }: Destination): Promise<string> {
  const python = await findPython()
  const file = join(directory, `raft_sidecar-${version}-py3-none-any.whl`)
  // setuptools writes into the directory that it builds.
  await inScratchDirectory(async (copy) => {
    const filter = (path: string) => !/\/(build|__pycache__|\.\w+_cache|[^/]+\.egg-info)$/.test(path)
    await cp(join(project, 'src/python'), copy, { recursive: true, filter })
    await normalise(copy, timeS)
    const build = 'import os, sys, setuptools.build_meta as b; os.umask(0o22); b.build_wheel(sys.argv[1])'
    await run([python, '-c', build, directory], copy, { SOURCE_DATE_EPOCH: timeS })
  })
  // The client for Python bundles nothing. PEP 770 names the place of the file that says so.
  await run([python, '-c', addToWheel, file, `sboms/${billName}`, billOfMaterials('pypi', [])])
  return file
}

/** setuptools cannot add a file to the metadata of a wheel. RECORD lists each file with its hash, and comes last. */
const addToWheel = `import base64, copy, hashlib, sys, zipfile
wheel, name, text = sys.argv[1:]
with zipfile.ZipFile(wheel) as old:
    files = [(info, old.read(info)) for info in old.infolist()]
record, rows = files.pop()
assert record.filename.endswith(".dist-info/RECORD")
added, content = copy.copy(files[-1][0]), text.encode()
added.filename = record.filename.replace("RECORD", name)
digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
row = f"{added.filename},sha256={digest},{len(content)}\\n".encode()
with zipfile.ZipFile(wheel, "w") as new:
    for info, data in [*files, (added, content), (record, row + rows)]:
        new.writestr(info, data)`

/** Before setuptools 70.1, a build also needs the package wheel. */
const canBuild = `import setuptools
version = tuple(int(part) for part in setuptools.__version__.split(".")[:2])
assert version >= (64, 0) and (version >= (70, 1) or __import__("wheel"))`

async function findPython(): Promise<string> {
  for (const python of ['python3', '/usr/bin/python3'])
    if ((await run([python, '-c', canBuild]).catch(() => null)) !== null) return python
  const advice = 'On Debian, install python3-setuptools and python3-wheel. Elsewhere, use pip.'
  throw new PackagingError(`Cannot build the wheel: no python3 has setuptools 64 or later, and wheel. ${advice}`)
}
