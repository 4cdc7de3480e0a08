# While this exists, a new Pod of statefulset.yaml does not start its node. You can then run `restore`, `recover` or
# `reset` in the Pod. See docs/operate/containers.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: raft-sidecar-restore
data:
  HOLD_NODE: "true"
