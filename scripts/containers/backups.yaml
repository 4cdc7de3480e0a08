# Hourly backups of statefulset.yaml, on a volume of their own. Set `image`. See docs/operate/containers.md.

# Deleting this claim deletes the backups, and so does `kubectl delete --filename backups.yaml`.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: raft-sidecar-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # For 48 backups, and the log between them.
    requests: { storage: 20Gi }
---
# Unlike a CronJob, this always has a Pod through which you can copy the backups.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raft-sidecar-backup
spec:
  strategy: { type: Recreate }
  selector:
    matchLabels: { app: raft-sidecar-backup }
  template:
    metadata:
      labels: { app: raft-sidecar-backup }
    spec:
      # The shell ignores SIGTERM. A backup that is killed harms no saved file.
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: backup
          image: registry.example.com/raft-sidecar:VERSION
          # After a failure, it tries again in 30 s.
          command:
            - sh
            - -c
            - while sleep 30; do raft-sidecar snapshot /backups --keep 48 --with-log --max-age 3h && sleep 3570; done
          env:
            - name: RAFT_SIDECAR_URL
              value: http://raft-sidecar-0:4001,http://raft-sidecar-1:4001,http://raft-sidecar-2:4001
            - name: API_TOKEN
              valueFrom:
                secretKeyRef: { name: raft-sidecar, key: API_TOKEN }
          resources:
            requests: { cpu: 10m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: backups, mountPath: /backups }
      volumes:
        - name: backups
          persistentVolumeClaim: { claimName: raft-sidecar-backups }
