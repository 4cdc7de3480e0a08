// Unpacks the engines and the stand-ins for base images into the folder of the test. Nothing is installed, so no
// service starts, and the machine's own lists of packages stay as they are.

import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { crc32 } from 'node:zlib'
import { project } from '../../../../scripts/build/compile.ts'
import { inspectRuntime } from '../../../../scripts/package/runtime.ts'

export const testFolder = '/var/cache/raft-sidecar-test/containers'

/** Runs a script once in an empty directory, and returns its path. Later runs of the test find the result. */
async function keptResultOf(name: string, script: string): Promise<string> {
  const directory = `${testFolder}/${name}-${crc32(script)}`
  if (existsSync(`${directory}.done`)) return directory
  console.log(`Creating ${directory}`)
  await rm(directory, { recursive: true, force: true })
  await mkdir(directory, { recursive: true })
  await promisify(execFile)('bash', ['-ec', `umask 022\n${script}`], { cwd: directory })
  await writeFile(`${directory}.done`, '')
  return directory
}

/** A script that unpacks packages with their dependencies. It leaves out the dependencies that `installed` lists. */
function unpack(release: string, architecture: string, packages: string, installed = '/dev/null'): string {
  return `mkdir -p apt/{lists,archives}/partial; cp ${installed} apt/status
    echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian ${release} main' >apt/sources.list
    get=(apt-get -qq -o APT::Architecture=${architecture} -o APT::Architectures=${architecture} -o APT::Sandbox::User=root
      -o Dir::State="$PWD/apt" -o Dir::State::Status="$PWD/apt/status" -o Dir::Cache="$PWD/apt"
      -o Dir::Etc::SourceList="$PWD/apt/sources.list" -o Dir::Etc::SourceParts=-)
    "\${get[@]}" update
    "\${get[@]}" install --download-only --no-install-recommends ${packages}
    (cd apt/archives; "\${get[@]}" download ${packages})
    for deb in apt/archives/*.deb; do dpkg-deb --extract "$deb" .; done
    rm -rf apt usr/share/{doc,locale,man}`
}

/** Returns the variables with which a shell finds the engines. */
export async function fetchEngines() {
  const packages = 'docker.io containerd runc tini iptables containernetworking-plugins qemu-user-static'
  const debian = await keptResultOf(
    'engines',
    `${unpack('bookworm', 'amd64', packages, '/var/lib/dpkg/status')}
    for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi usr/sbin/$name; done`,
  )
  const conda = await keptResultOf(
    'conda',
    `HOME=$PWD micromamba create -qy --root-prefix "$PWD/cache" --prefix "$PWD/env" --override-channels -c conda-forge \\
      docker-compose=2.40 kubernetes-{server,node,client}=1.34 coredns etcd
    rm -r cache; mkdir cli-plugins; ln -s ../env/bin/docker-compose cli-plugins/`,
  )
  return {
    PATH: `${debian}/usr/bin:${debian}/usr/sbin:${conda}/env/bin:${process.env.PATH}`,
    LD_LIBRARY_PATH: `${debian}/usr/lib/x86_64-linux-gnu`,
    XTABLES_LIBDIR: `${debian}/usr/lib/x86_64-linux-gnu/xtables`,
    CNI_PATH: `${debian}/usr/lib/cni`,
    DOCKER_CONFIG: conda,
    DOCKER_BUILDKIT: '1',
  }
}

/** The files of a stand-in for debian:stable-slim. That image has each of `packages`. */
export function debianRoot(): Promise<string> {
  const packages = 'base-files base-passwd bash coreutils dash dpkg findutils grep gzip libstdc++6 mawk sed tar'
  return keptResultOf(
    'debian',
    `${unpack('trixie', 'amd64', `${packages} libatomic1`)}
    install -D usr/lib/*/libatomic.so.1 var/cache/libatomic.so.1; rm usr/lib/*/libatomic.*
    install '${project}/test/real/containers/engines/apt-get.sh' usr/bin/apt-get
    for name in passwd group; do cp usr/share/base-passwd/$name.master etc/$name; done
    ln -s mawk usr/bin/awk; mkdir -p opt usr/local/bin`,
  )
}

/** What a stand-in for node:26-slim adds to Debian. A filled cache takes the place of npm's registry. */
export async function nodeLayer(node: string): Promise<string> {
  const { program, licence, version } = await inspectRuntime(node)
  return await keptResultOf(
    `node-${version}-${crc32(readFileSync(join(project, 'package-lock.json')))}`,
    `mkdir -p usr/local/{bin,lib/node_modules} root project
    cp '${program}' usr/local/bin/node; cp '${licence}' usr/local/LICENSE
    cp -r "$(npm root --global)/npm" usr/local/lib/node_modules; ln -s ../lib/node_modules/npm/bin/npm-cli.js usr/local/bin/npm
    cp '${project}'/package{,-lock}.json project
    npm ci --prefix project --cache "$PWD/root/.npm" --ignore-scripts --no-audit; rm -r project
    printf 'offline=true\\nregistry=%s\\n' "$(npm config get registry)" >root/.npmrc`,
  )
}

/** The libraries for arm64 that the deb needs. */
export function arm64Root(): Promise<string> {
  return keptResultOf('arm64', `${unpack('trixie', 'arm64', 'libatomic1 libstdc++6')}; ln -sfn usr/lib lib`)
}

/** Returns the path of conda-forge's Node.js for arm64. */
export async function arm64Node(): Promise<string> {
  const conda = await keptResultOf(
    'arm64-node',
    `HOME=$PWD CONDA_OVERRIDE_GLIBC=2.28 micromamba create -y --root-prefix "$PWD/cache" --prefix "$PWD/env" \\
      --platform linux-aarch64 --override-channels -c conda-forge nodejs=26
    rm -r cache`,
  )
  return `${conda}/env/bin/node`
}
