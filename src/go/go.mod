module raft-sidecar.invalid/raftsidecar

go 1.19
