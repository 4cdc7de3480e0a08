// Small examples that break each of the import rules. `npm run check` applies the rules to the source tree.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { checkCommentWidth } from '../../../scripts/check-imports/comment-width.ts'
import { addsRoutes, checkFile } from '../../../scripts/check-imports/rules.ts'
import { readImports } from '../../../scripts/check-imports/source.ts'

describe('the check reports', () => {
  const cases: readonly (readonly [file: string, source: string, violation: string])[] = [
    [
      'src/server/raft/a.ts',
      "import assert from 'node:assert'",
      'raft/ is pure: it imports no package and no node: module, such as node:assert',
    ],
    [
      'src/server/raft/a.ts',
      "import { x } from 'msgpackr'",
      'raft/ is pure: it imports no package and no node: module, such as msgpackr',
    ],
    ['src/server/raft/a.ts', "import type { Node } from '../node/contract.ts'", 'raft may not import node/contract.ts'],
    ['src/server/raft/a.ts', 'const now = Date.now()', 'raft/ is pure: pass Date in, or return work for the caller'],
    [
      'src/server/raft/a.ts',
      'const x = Math.random()',
      'raft/ is pure: pass Math.random in, or return work for the caller',
    ],
    ['src/server/raft/a.ts', 'setTimeout(f, 1)', 'raft/ is pure: pass setTimeout in, or return work for the caller'],
    [
      'src/server/raft/a.ts',
      'const x = `$' + '{performance.now()}`',
      'raft/ is pure: pass performance in, or return work for the caller',
    ],
    [
      'src/server/raft/a.ts',
      'export async function f() {}',
      'raft/ is pure: pass async in, or return work for the caller',
    ],
    ['src/js/listener/a.ts', "Buffer.from('')", 'listener/ uses only Web APIs, and not Buffer'],
    ...['node:http', '../../common/lists.ts'].map(
      (path) =>
        [
          'src/js/listener/a.ts',
          `import type { A } from '${path}'`,
          `listener/ uses only Web APIs: it imports only its own files, and not ${path}`,
        ] as const,
    ),
    ['src/server/raft/a.ts', 'process.exit(1)', 'raft/ is pure: pass process in, or return work for the caller'],
    ...[
      ['writes', 'status'],
      ['application', 'services'],
      ['services', 'application'],
      ['shared', 'reads'],
    ].map(
      ([from, to]) =>
        [
          `src/server/node/${from}/a.ts`,
          `import type { X } from '../${to}/b.ts'`,
          `node/${from}/ may not import node/${to}/: declare a small interface, and let node/wiring/ pass the part in`,
        ] as const,
    ),
    [
      'src/server/node/applying/a.ts',
      "import type { Job } from '../../store/jobs/job.ts'",
      'node/applying/ knows no job: put this code into node/services/',
    ],
    [
      'src/server/node/new/a.ts',
      "import type { Clock } from '../ports.ts'",
      'node/new/ is not in scripts/check-imports/node-layers.ts: add it',
    ],
    [
      'src/server/node/writes/a.ts',
      'if (own.isSetAside) f()',
      'this file knows no findings or repairs: ask node/shared/gate.ts',
    ],
    ['src/server/node/disk/a.ts', 'function f(core: Core) {}', 'a part gets only what it uses: write CoreWith<…>'],
    [
      'src/server/node/disk/a.ts',
      "type Uses = Pick<Core, 'options'>",
      'a part gets only what it uses: write CoreWith<…>',
    ],
    [
      'src/server/status/a.ts',
      "import type { Problem } from '../node/shared/problem.ts'",
      'status may not import node/shared/problem.ts',
    ],
    [
      'src/server/node/members/a.ts',
      "import { x } from '../../founding/beginning.ts'",
      'node may not import founding/beginning.ts',
    ],
    ['src/server/node/a.ts', "import { x } from '../storage/log/log.ts'", 'node may not import storage/log/log.ts'],
    [
      'src/server/node/a.ts',
      "import type { X } from '../storage/log/log.ts'",
      'node may not import storage/log/log.ts',
    ],
    [
      'src/server/storage/a.ts',
      "import { isCommand } from '../raft/entry.ts'",
      'storage may import only types from raft/entry.ts',
    ],
    [
      'src/server/storage/a.ts',
      "import { type Entry } from '../raft/entry.ts'",
      'storage may import only types from raft/entry.ts',
    ],
    [
      'src/server/storage/a.ts',
      "import { decodeConfiguration, quorum } from '../raft/configuration.ts'",
      'storage may import only types from raft/configuration.ts',
    ],
    [
      'src/server/peers/a.ts',
      "import { decodeConfiguration } from '../raft/configuration.ts'",
      'peers may import only types from raft/configuration.ts',
    ],
    [
      'src/server/storage/a.ts',
      "import type { Frame } from '../peers/wire/frames.ts'",
      'storage may not import peers/wire/frames.ts',
    ],
    [
      'src/server/storage/a.ts',
      "import type { Node } from '../node/contract.ts'",
      'storage may not import node/contract.ts',
    ],
    ['src/server/delivery/a.ts', "export * from '../storage/log/log.ts'", 'delivery may not import storage/log/log.ts'],
    [
      'src/server/delivery/a.ts',
      "const x = await import('../peers/wire/frames.ts')",
      'delivery may not import peers/wire/frames.ts',
    ],
    [
      'src/server/storage/log/segment.ts',
      "import { open } from 'node:fs/promises'",
      'storage/ reaches node:fs/promises through Disk: only src/server/storage/disk/node-disk.ts, src/server/storage/disk/held-file.ts, src/server/storage/disk/open-files.ts, src/server/storage/disk/put-back-now.ts, src/server/storage/directory/directory-lock.ts import it',
    ],
    ['src/server/api/a.ts', "import type { Clock } from '../node/ports.ts'", 'api may not import node/ports.ts'],
    [
      'src/server/api/a.ts',
      "import { x } from '../node/contract.ts'",
      'api may import only types from node/contract.ts',
    ],
    [
      'src/cli/a.ts',
      "import { x } from '../server/api/http/schemas.ts'",
      'cli may import only types from api/http/schemas.ts',
    ],
    ['src/cli/a.ts', "import { x } from '../server/storage/log/log.ts'", 'cli may not import storage/log/log.ts'],
    ['src/cli/a.ts', "import type { X } from '../server/storage/storage.ts'", 'cli may not import storage/storage.ts'],
    [
      'src/js/client/a.ts',
      "import { x } from '../../server/base/errors.ts'",
      'js/ may import only types from server/: move what both need to common/',
    ],
    ['src/cache/a.ts', "import 'node:fs'", 'src/cache/ does not say where its code runs: move it into server/ or js/'],
    [
      'src/server/store/a.ts',
      "import '../../common/package.ts'",
      'store/ is pure: it may not import common/package.ts',
    ],
    ['src/server/config/a.ts', "import '../telemetry/logger.ts'", 'config may not import telemetry/logger.ts'],
    ['src/server/base/a.ts', "import type { X } from '../json/json.ts'", 'base may not import json/json.ts'],
    ['src/server/api/a.ts', "import { x } from '../../js/client/client.ts'", 'server/ may not import js/'],
    ['src/common/a.ts', "import type { X } from '../js/client/clock.ts'", 'common/ may not import js/'],
    [
      'src/server/cellar/a.ts',
      "import '../base/errors.ts'",
      'cellar is not in the table of scripts/check-imports/rules.ts: add it',
    ],
    ['src/cli/a.ts', 'const { env } = process; process.env.HOME', 'only config/ reads process.env'],
    [
      'src/server/api/a.ts',
      "import { x } from '../../../test/helper.ts'",
      'src/ imports nothing outside of it, such as ../../../test/helper.ts',
    ],
    ['src/main.ts', 'const x = await import(name)', 'an import must name its module by a literal'],
    [
      'scripts/bench/a.ts',
      "import type { X } from '../../test/helper.ts'",
      'scripts/ imports nothing of test/: move what both need to scripts/harness/',
    ],
    ['test/a.test.ts', "import '../src/main.ts'", 'main.ts is never imported'],
    ['src/cli/a.ts', "import { x } from '../main.ts'", 'main.ts is never imported'],
    ['src/wiring.ts', "import { x } from './main.ts'", 'main.ts is never imported'],
    ['src/server/node/a.ts', "import { x } from '../sidecar/sidecar.ts'", 'node may not import sidecar/sidecar.ts'],
    ['src/server/api/a.ts', "import { x } from '../../wiring.ts'", 'api may not import wiring.ts'],
    [
      'test/sim/a.ts',
      "import { readFileSync } from 'node:fs'",
      'test/sim simulates network, disk and processes: it must not import node:fs',
    ],
    [
      'test/sim/a.ts',
      "import { Client } from 'undici'",
      'test/sim simulates network, disk and processes: it must not import undici',
    ],
    [
      'test/sim/deep/a.ts',
      "import { x } from '../../../src/server/storage/disk/node-disk.ts'",
      'test/sim simulates network, disk and processes: it must not import ../../../src/server/storage/disk/node-disk.ts',
    ],
  ]
  for (const [file, source, rule] of cases) {
    it(`${source} in ${file}: ${rule}`, () => {
      assert.deepEqual(checkFile(file, `// first line\n${source}\n`), [{ file, line: 2, rule }])
    })
  }
})

describe('the check accepts', () => {
  const cases: readonly (readonly [file: string, source: string])[] = [
    ['src/server/raft/a.ts', "import { quorum } from './configuration.ts'"],
    [
      'src/server/raft/a.ts',
      "// Date.now()\n/* import 'node:fs' */ const text = 'process' + `setTimeout`; x.process(); const y = { process: 1 }",
    ],
    [
      'src/server/node/a.ts',
      "import { Raft } from '../raft/raft.ts'\nimport { FatalError } from '../base/errors.ts'\nawait Promise.all([])",
    ],
    ['src/server/storage/a.ts', "import { decodeConfiguration, type Member } from '../raft/configuration.ts'"],
    [
      'src/server/storage/a.ts',
      "import type { Storage } from '../node/ports.ts'\nimport type { Entry } from '../raft/entry.ts'",
    ],
    ['src/server/storage/disk/node-disk.ts', "import { open } from 'node:fs'"],
    ['src/server/delivery/shared/cursor.ts', "import { open } from 'node:fs/promises'"],
    [
      'src/cli/a.ts',
      "import { createClient } from '../js/client/client.ts'\nimport type { X } from '../server/api/http/schemas.ts'",
    ],
    [
      'src/cli/a.ts',
      ['snapshots/snapshot-file', 'directory/inspect-directory', 'directory/directory-lock', 'disk/node-disk']
        .map((name) => `import { x } from '../server/storage/${name}.ts'`)
        .join('\n'),
    ],
    ['src/server/config/a.ts', 'const x = process.env'],
    ['src/main.ts', "import { x } from './server/storage/log.ts'\nimport { y } from './server/peers/frames.ts'"],
    ['src/main.ts', "import { x } from './wiring.ts'"],
    ['src/wiring.ts', "import { x } from './other-wiring.ts'\nimport { y } from './server/node/node.ts'"],
    ['src/server/config/config.ts', "import { x } from './config/address.ts'"],
    [
      'test/sim/a.ts',
      "import { x } from '../../src/server/storage/disk/disk.ts'\nimport assert from 'node:assert/strict'",
    ],
    ['test/sim/world/trap.ts', "import fs from 'node:fs'"],
    ['test/sim/driver/a.ts', "import { fork } from 'node:child_process'"],
    ['test/a.ts', "import { until } from '../scripts/harness/until.ts'"],
    ['test/a.ts', "import { x } from '../src/server/storage/log/log.ts'\nprocess.env.HOME"],
  ]
  for (const [file, source] of cases) {
    it(`${source} in ${file}`, () => assert.deepEqual(checkFile(file, source), []))
  }
})

describe('a private interface', () => {
  const rulesOf = (file: string, source: string) => checkFile(file, source).map(({ rule }) => rule.split('. ')[0])

  it('is refused in the product and in its build', () => {
    for (const file of ['src/server/sidecar/a.ts', 'scripts/build/a.ts']) {
      for (const source of ["v8.setFlagsFromString('--x')", "import { setFlagsFromString as set } from 'node:v8'"])
        assert.deepEqual(rulesOf(file, source), ['only engine-flags.ts sets flags of V8'])
      for (const path of ['undici/lib/core/errors.js', '@fastify/error/index.js'])
        for (const source of [`import x from '${path}'`, `await import('${path}')`, `require('${path}')`])
          assert.deepEqual(rulesOf(file, source), [`${path} is inside of a package`])
    }
    const path = '../../node_modules/pino/lib/tools.js'
    assert.deepEqual(rulesOf('scripts/build/a.ts', `import '${path}'`), [`${path} is inside of a package`])
  })

  it('is allowed where src/README.md says why, and in tests', () => {
    for (const file of ['src/server/sidecar/engine-flags.ts', 'src/cli/offline/heap.ts', 'test/a.ts'])
      assert.deepEqual(rulesOf(file, "setFlagsFromString('--x')"), [])
    for (const path of ['msgpackr/pack', '@fastify/error', 'node:fs/promises'])
      assert.deepEqual(rulesOf('src/server/sidecar/a.ts', `import '${path}'`), [])
  })
})

describe('a file that adds routes', () => {
  const routes = 'src/server/api/keys/kv.ts'

  it('is recognised by its source', () => {
    assert.equal(addsRoutes(readFileSync(routes, 'utf8')), true)
    assert.equal(addsRoutes(readFileSync('src/server/api/http/route.ts', 'utf8')), false)
  })

  it('lends nothing to another file of the API', () => {
    const file = 'src/server/api/jobs/a.ts'
    const rule = `${routes} adds routes, so only server.ts imports it: move what is shared to another file`
    assert.deepEqual(checkFile(file, "import { x } from '../keys/kv.ts'", [routes]), [{ file, line: 1, rule }])
  })

  it('is imported by the server, and gives its types to the client', () => {
    assert.deepEqual(checkFile('src/server/api/server.ts', "import { addKv } from './keys/kv.ts'", [routes]), [])
    assert.deepEqual(
      checkFile('src/js/client/a.ts', "import type { X } from '../../server/api/keys/kv.ts'", [routes]),
      [],
    )
  })
})

it('the linter refuses a circle of type imports in src/, and names its files', (t) => {
  const project = join(import.meta.dirname, '../../..')
  const cwd = mkdtempSync(join(tmpdir(), 'raft-sidecar-circle-'))
  t.after(() => rmSync(cwd, { recursive: true }))
  copyFileSync(join(project, 'biome.json'), join(cwd, 'biome.json'))
  mkdirSync(join(cwd, 'src/server/node'), { recursive: true })
  const write = (name: string, source: string) => writeFileSync(join(cwd, 'src/server/node', name), source)
  const lint = () =>
    spawnSync(join(project, 'node_modules/.bin/biome'), ['lint', '--colors=off'], { cwd, encoding: 'utf8' })

  write('a.ts', "import type { C } from './b.ts'\nexport type A = C[]")
  write('b.ts', "export type { C } from './c.ts'")
  write('c.ts', 'export type C = string')
  assert.equal(lint().status, 0)

  write('c.ts', "import type { A } from './a.ts'\nexport type C = A[]")
  const { status, stderr } = lint()
  assert.equal(status, 1)
  assert.match(
    stderr,
    /src\/server\/node\/b\.ts\n.*imports src\/server\/node\/c\.ts\n.*imports src\/server\/node\/a\.ts/,
  )
})

describe('the check of comments', () => {
  const wide = (start: string, columns = 121) => start.padEnd(columns, 'x')
  const cases: readonly (readonly [title: string, source: string, lines: readonly number[]])[] = [
    ['accepts 120 columns, and refuses 121', `${wide('// ', 120)}\n${wide('// ')}`, [2]],
    ['refuses a wide line of a block', `/**\n${wide(' * ')}\n */`, [2]],
    ['refuses a wide comment after code', wide('f() // '), [1]],
    ['does not count a Windows line end', `${wide('// ', 120)}\r\n`, []],
    ['accepts a string that looks like a comment', `const a = \`\n${wide('// ')}\n\``, []],
    ['accepts a directive for Biome', wide('// biome-ignore format: '), []],
  ]
  for (const [title, source, lines] of cases) {
    it(title, () => {
      const reported = checkCommentWidth('src/a.ts', source).map(({ line }) => line)
      assert.deepEqual(reported, lines)
    })
  }
})

describe('readImports returns the imports of', () => {
  const cases: readonly (readonly [source: string, read: string])[] = [
    ["import a from 'x'", 'x value *'],
    ["import * as a from 'x'", 'x value *'],
    ["import a, { b } from 'x'", 'x value *'],
    ["import { a, type B, c as d } from 'x'", 'x value a,c'],
    ["import {\n  a,\n  b,\n} from 'x'", 'x value a,b'],
    ["import type { A } from 'x'", 'x type A'],
    ["import type from 'x'", 'x value *'],
    ["import 'x'", 'x value *'],
    ["import('x')", 'x value *'],
    ["export { a } from 'x'", 'x value a'],
    ["export type { A } from 'x'", 'x type A'],
    ["export * from 'x'", 'x value *'],
    ['import { a } from "x"', 'x value a'],
    ["import { a /* from 'y' */ } from 'x'", 'x value a'],
    ["export interface A { b: string }\nimport { a } from 'x'", 'x value a'],
    ["const a = /['\"`]/\nimport { a } from 'x'", 'x value a'],
    ["const a = 1 / 2 // it's\nimport { a } from 'x'", 'x value a'],
    ["const a = `it's $" + '{b({ c: `$' + "{'}'}` })} `\nimport { a } from 'x'", 'x value a'],
    ['const a = "import { a } from \'x\'"', ''],
    ["// import { a } from 'x'", ''],
    ['const a = `import { b } from "x"`', ''],
    ['const a = import.meta.url', ''],
    ["type A = import('x').A", 'x value *'],
    ['class A { #import(a) { this.#import(a) } }', ''],
    ["const a = <p>it's</p>; import { a } from 'x' // it's", 'x value a'],
  ]
  for (const [source, read] of cases) {
    it(source, () => {
      const shown = readImports(source).map(
        (each) => `${each.specifier} ${each.typeOnly ? 'type' : 'value'} ${each.names?.join() ?? '*'}`,
      )
      assert.equal(shown.join('; '), read)
    })
  }
})
