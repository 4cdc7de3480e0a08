// The Pods that the manifests in scripts/containers describe.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadAll } from 'js-yaml'
import { project } from '../../../../../scripts/build/compile.ts'

export interface PodContainer {
  readonly command?: readonly string[]
  readonly env: readonly { readonly name: string; readonly value?: string }[]
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[]
  readonly lifecycle?: { readonly preStop: { readonly exec: { readonly command: readonly string[] } } }
}

interface Pod {
  readonly terminationGracePeriodSeconds: number
  readonly containers: readonly [PodContainer, PodContainer]
}

export function podOf(file: string): Pod {
  const documents = loadAll(readFileSync(join(project, 'scripts/containers', file), 'utf8'))
  return (documents.at(-1) as { spec: { template: { spec: Pod } } }).spec.template.spec
}

/** The variables of these containers in the Pod `pod`. Those from a Secret or a ConfigMap are empty. */
export function variablesOf(pod: string, ...containers: readonly PodContainer[]): Record<string, string> {
  const all = containers.flatMap(({ env }) => env)
  return Object.fromEntries(
    all.map(({ name, value = '' }) => [name, name === 'NODE_ID' ? pod : value.replace('$(NODE_ID)', pod)]),
  )
}
