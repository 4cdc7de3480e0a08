# A patch for statefulset.yaml, which puts your application beside each node. Set `image`, and create the Secret
# raft-sidecar-application first. See docs/operate/containers.md.
spec:
  template:
    spec:
      containers:
        - name: raft-sidecar
          env:
            - { name: API_TOKENS_FILE, value: /run/raft-sidecar/tokens }
          volumeMounts:
            - { name: token, mountPath: /run/raft-sidecar, readOnly: true }
        - name: application
          # The Pod refuses an image whose USER is root, or is not a number.
          image: registry.example.com/application:VERSION
          env:
            # The clients read their token from the file API_TOKEN in this directory.
            - { name: CREDENTIALS_DIRECTORY, value: /run/raft-sidecar }
            # Hooks and listeners check the node's signatures with this.
            - name: APP_SECRET
              valueFrom:
                secretKeyRef: { name: raft-sidecar, key: APP_SECRET }
          # The Pod Security level `restricted` demands this of every container.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: token, mountPath: /run/raft-sidecar, readOnly: true }
      volumes:
        - name: token
          secret: { secretName: raft-sidecar-application }
