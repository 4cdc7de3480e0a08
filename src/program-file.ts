// Where the build puts the program. The package's root is one folder up both from here and from the bundles.

import { fileURLToPath } from 'node:url'

export const programFile = fileURLToPath(import.meta.url).replace(/[^/]+\/[^/]+$/, 'dist/main.js')
