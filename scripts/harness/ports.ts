// Tests get their ports in the same way as `raft-sidecar dev`, so neither takes a port of the other.

export { freePorts } from '../../src/cli/dev/ports.ts'
