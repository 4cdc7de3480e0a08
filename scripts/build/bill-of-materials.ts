// Lists what a package of this project bundles, in the format CycloneDX. Without the list, no scanner of a user would
// see those packages. It has no serial number and no time, so that two builds give the same bytes.

import { createHash } from 'node:crypto'
import { version } from '../../src/common/package.ts'
import type { BundledPackage } from './bundled-packages.ts'

/** CycloneDX recommends this ending. Trivy, Grype and osv-scanner read the file only if they are given its path. */
export const billName = 'raft-sidecar.cdx.json'

interface Component {
  readonly type: 'application' | 'library'
  readonly 'bom-ref': string
  readonly name: string
  readonly version: string
  readonly purl: string
  readonly licenses: readonly [{ readonly license: { readonly id: string } }]
  readonly cpe?: string
  readonly hashes?: readonly [{ readonly alg: 'SHA-256'; readonly content: string }]
}

export type Bill = ReturnType<typeof billOf>

/** Returns the text of the file. */
export function billOfMaterials(registry: 'npm' | 'pypi', packages: readonly BundledPackage[]): string {
  const own = componentOf(registry, { name: 'raft-sidecar', version, license: 'MIT' })
  const components = packages.map((bundled) => componentOf('npm', bundled))
  return textOf(billOf({ ...own, type: registry === 'npm' ? 'application' : 'library' }, components))
}

/** Adds Node.js to the text of a bill. `program` holds the bytes of its file. */
export function withRuntime(text: string, release: string, program: Buffer): string {
  const { metadata, components } = JSON.parse(text) as Bill
  const runtime: Component = {
    ...componentOf('generic', { name: 'node', version: release, license: 'MIT' }),
    type: 'application',
    // The databases of vulnerabilities know Node.js by this name.
    cpe: `cpe:2.3:a:nodejs:node.js:${release}:*:*:*:*:*:*:*`,
    hashes: [{ alg: 'SHA-256', content: createHash('sha256').update(program).digest('hex') }],
  }
  return textOf(billOf(metadata.component, [...components, runtime]))
}

function billOf(own: Component, components: readonly Component[]) {
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: own },
    components,
    dependencies: [{ ref: own.purl, dependsOn: components.map(({ purl }) => purl) }],
  } as const
}

function componentOf(registry: string, { name, version, license }: Omit<BundledPackage, 'path'>): Component {
  const purl = `pkg:${registry}/${name.replace('@', '%40')}@${encodeURIComponent(version)}`
  return { type: 'library', 'bom-ref': purl, name, version, purl, licenses: [{ license: { id: license } }] }
}

function textOf(bill: Bill): string {
  return `${JSON.stringify(bill, null, 2)}\n`
}
