# Three nodes in Kubernetes. Set `image`, and create the Secret raft-sidecar first. See docs/operate/containers.md.
# All manifests of this folder pass the Pod Security level `restricted`.
#
# In a manifest of your own, each node needs a fixed NODE_ID, a stable address, its own persistent volume, and at least
# 512 MiB of memory. Make `raft-sidecar run` the container's first process, so that the node receives SIGTERM. Take the
# probes from below, and give a node beside your application no readiness probe. Set MEMBERS only to found the cluster.

# Each Pod gets an address that stays when the Pod is replaced. The name of a Pod itself keeps its old address for up
# to 30 s, which is longer than a session lasts. The last two Services are for a cluster of five. A node listens for
# its peers at only one of its Pod's addresses, which may be of either family.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Service
    metadata: { name: raft-sidecar-0 }
    spec:
      selector: { statefulset.kubernetes.io/pod-name: raft-sidecar-0 }
      publishNotReadyAddresses: true
      ipFamilyPolicy: PreferDualStack
      ports: [{ name: peers, port: 4000 }, { name: api, port: 4001 }]
  - apiVersion: v1
    kind: Service
    metadata: { name: raft-sidecar-1 }
    spec:
      selector: { statefulset.kubernetes.io/pod-name: raft-sidecar-1 }
      publishNotReadyAddresses: true
      ipFamilyPolicy: PreferDualStack
      ports: [{ name: peers, port: 4000 }, { name: api, port: 4001 }]
  - apiVersion: v1
    kind: Service
    metadata: { name: raft-sidecar-2 }
    spec:
      selector: { statefulset.kubernetes.io/pod-name: raft-sidecar-2 }
      publishNotReadyAddresses: true
      ipFamilyPolicy: PreferDualStack
      ports: [{ name: peers, port: 4000 }, { name: api, port: 4001 }]
  - apiVersion: v1
    kind: Service
    metadata: { name: raft-sidecar-3 }
    spec:
      selector: { statefulset.kubernetes.io/pod-name: raft-sidecar-3 }
      publishNotReadyAddresses: true
      ipFamilyPolicy: PreferDualStack
      ports: [{ name: peers, port: 4000 }, { name: api, port: 4001 }]
  - apiVersion: v1
    kind: Service
    metadata: { name: raft-sidecar-4 }
    spec:
      selector: { statefulset.kubernetes.io/pod-name: raft-sidecar-4 }
      publishNotReadyAddresses: true
      ipFamilyPolicy: PreferDualStack
      ports: [{ name: peers, port: 4000 }, { name: api, port: 4001 }]
---
# Lists all Pods, for example for Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: raft-sidecar
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector: { app: raft-sidecar }
  ports:
    - { name: peers, port: 4000 }
    - { name: api, port: 4001 }
    - { name: status, port: 4002 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raft-sidecar
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: raft-sidecar }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raft-sidecar
spec:
  serviceName: raft-sidecar
  # JOIN below must list each Pod. To grow to five nodes, which need five machines, change both and apply this file.
  # A node that you have removed from the cluster keeps exiting with code 77. Lower this number if its Pod is the last
  # one, or empty the node so that it joins again.
  replicas: 3
  # A new cluster forms only when all its nodes run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: raft-sidecar }
  template:
    metadata:
      labels: { app: raft-sidecar }
    spec:
      # 30 s for preStop, and 55 s for the node.
      terminationGracePeriodSeconds: 85
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # With fewer than three machines, Pods stay Pending, and no cluster forms. For a trial, remove this.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: raft-sidecar }
      # application.yaml adds your application as a second container. Do not make the node an init container, which
      # would keep your application from starting while there is no majority.
      containers:
        - name: raft-sidecar
          image: registry.example.com/raft-sidecar:VERSION
          # While restore.yaml is applied, a new Pod only waits. Commands in it then have the node's volume and settings.
          # While the ConfigMap raft-sidecar-founding exists, a new Pod may found an empty cluster of the nodes in JOIN.
          command:
            - sh
            - -c
            - |
              [ -z "$FOUND_CLUSTER" ] || export MEMBERS="$(echo "$JOIN" | sed -E 's/([^,:]+):/\1=&/g')" JOIN=
              [ -n "$HOLD_NODE" ] || exec raft-sidecar run
              echo 'This node waits for a restore. To start it, delete the ConfigMap raft-sidecar-restore and this Pod.'
              trap 'exit 0' TERM
              sleep infinity & wait
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            # A Pod cannot see the backups. With MEMBERS, the nodes would begin empty after the loss of all volumes.
            - name: JOIN
              value: raft-sidecar-0:4000,raft-sidecar-1:4000,raft-sidecar-2:4000
            # Inside the Pod, this name is the Pod's own address. For the other nodes, it is the Pod's Service.
            - name: PEER_LISTEN
              value: $(NODE_ID):4000
            # The root of the volume belongs to root, and may hold lost+found.
            - name: DATA_DIR
              value: /data/node
            - name: API_LISTEN
              value: "[::]:4001"
            - name: HOLD_NODE
              valueFrom:
                configMapKeyRef: { name: raft-sidecar-restore, key: HOLD_NODE, optional: true }
            - name: FOUND_CLUSTER
              valueFrom:
                configMapKeyRef: { name: raft-sidecar-founding, key: FOUND_CLUSTER, optional: true }
          # PEER_SECRET, API_TOKEN and APP_SECRET.
          envFrom:
            - secretRef: { name: raft-sidecar }
          ports:
            - { name: peers, containerPort: 4000 }
            - { name: api, containerPort: 4001 }
            - { name: status, containerPort: 4002 }
          # Kubernetes stops all containers at once. This keeps the node running while your application finishes its
          # requests. Remove it if the Pod has no application. If your application needs longer, raise this time and
          # the grace period above by the same amount.
          lifecycle:
            preStop:
              exec: { command: [sleep, "30"] }
          # A rolling update waits until this node has caught up. The probe waits for a week, because a restart does not
          # bring back a majority. The update also waits, for up to two minutes, until the other running voters know the
          # node's new address. Without a majority, only a Pod whose node starts stays out of the Service.
          startupProbe:
            httpGet: { path: /readyz, port: status }
            periodSeconds: 5
            failureThreshold: 120960
          # Never use /readyz here. It fails on every node while there is no leader.
          livenessProbe:
            httpGet: { path: /livez, port: status }
            timeoutSeconds: 5
          # There is no readinessProbe. Without a majority, it would take every Pod out of your application's Service.
          # `kubectl describe pod` shows why a node has exited.
          terminationMessagePolicy: FallbackToLogsOnError
          # Without MAX_STORE_BYTES, the heap and the size of the store follow the memory limit. A node warns if its heap
          # could grow beyond that limit.
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        # Holds the backups during a restore.
        - { name: tmp, emptyDir: {} }
  # A node with a new, empty volume joins again after a minute, as long as the others have a majority.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
