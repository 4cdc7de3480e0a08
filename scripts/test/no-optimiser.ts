// Imported by test processes that mostly wait. They end before optimised code pays off.

import { setFlagsFromString } from 'node:v8'

// V8 refuses the code cache of Node's own modules after a flag has changed, so the imports come first.
setImmediate(() => setFlagsFromString('--no-opt --liftoff-only'))
