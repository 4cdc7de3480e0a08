// Docker Engine in a box, with stand-ins for the images that it would pull.

import { project } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import type { Box } from './box.ts'
import { debianRoot, nodeLayer } from './tools.ts'

/** It runs application.cjs. */
export const applicationImage = 'registry.example.com/application:VERSION'
export const pauseImage = 'registry.example.com/pause:1'

export async function startDocker(box: Box, node: string): Promise<void> {
  // Nothing answers at this name server. Docker's default is a public one.
  await box.serve('dockerd --host $DOCKER_HOST --oom-score-adjust 0 --dns 172.17.0.1')
  const [debian, layer] = [await debianRoot(), await nodeLayer(node)]
  await until('Docker to start', () => box.sh('docker info').catch(() => null))
  await box.sh(`tar -cf - -C ${debian} . | docker import --change 'ENV PATH=/usr/local/bin:/usr/bin' - debian:stable-slim
    base=('FROM debian:stable-slim' 'RUN apt-get install --yes libatomic1')
    printf '%s\\n' "\${base[@]}" 'COPY . /' | docker build --tag node:26-slim --file - ${layer}
    mkdir context; cp ${layer}/usr/local/bin/node '${project}'/{dist/client.cjs,test/real/containers/application.cjs} context
    build() { printf '%s\\n' "\${base[@]}" 'USER 1000' "\${@:2}" | docker build --tag $1 --file - context; }
    build ${pauseImage} 'ENTRYPOINT ["sleep", "infinity"]'
    build ${applicationImage} 'COPY . /opt/' 'ENTRYPOINT ["/opt/node", "/opt/application.cjs"]'`)
  console.log(await box.sh('dockerd --version; docker compose version'))
}
