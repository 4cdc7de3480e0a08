# Three nodes on one machine, with their APIs at 127.0.0.1:4001, 4011 and 4021. See docs/operate/containers.md.

x-settings: &settings # A name may resolve late, and its address may change.
  MEMBERS: n1=n1:4000,n2=n2:4000,n3=n3:4000
  API_LISTEN: 0.0.0.0:4001
  PEER_SECRET: ${PEER_SECRET:?Create .env as docs/operate/containers.md shows}
  API_TOKEN: ${API_TOKEN:?Set it to at least 16 random characters}
  # It signs the webhooks. With APP_URL or APP_WEBHOOK_URL, give your application the same.
  APP_SECRET: ${APP_SECRET:?Add it to .env as docs/operate/containers.md shows}

x-container: &container
  build:
    context: ../..
    dockerfile: scripts/containers/source.Dockerfile
  # After a crash, the node watches its old lock file for 10 s, in case another process uses the volume. Do not delete
  # that file. A node that is stopped while it starts exits with 143.
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  # Docker's default is 10 s. The node waits up to 28 s for workers that stop with it.
  stop_grace_period: 55s
  # For `restore -`.
  tmpfs: [/tmp]
  healthcheck:
    test: [CMD, raft-sidecar, status, --wait, 5s]
    interval: 30s
    timeout: 10s

# A node without data founds no cluster while it sees backups in /backups.
services:
  n1:
    <<: *node
    environment: { <<: *settings, NODE_ID: n1 }
    ports: ["127.0.0.1:4001:4001"]
    volumes: ["n1:/data", "backups:/backups:ro"]
  n2:
    <<: *node
    environment: { <<: *settings, NODE_ID: n2 }
    ports: ["127.0.0.1:4011:4001"]
    volumes: ["n2:/data", "backups:/backups:ro"]
  n3:
    <<: *node
    environment: { <<: *settings, NODE_ID: n3 }
    ports: ["127.0.0.1:4021:4001"]
    volumes: ["n3:/data", "backups:/backups:ro"]
  # Saves a backup with its log every hour. After a failure, it tries again in 30 s.
  backup:
    <<: *container
    init: true
    entrypoint:
      - sh
      - -c
      - while sleep 30; do raft-sidecar snapshot /backups --keep 48 --with-log --max-age 3h && sleep 3570; done
    environment:
      RAFT_SIDECAR_URL: http://n1:4001,http://n2:4001,http://n3:4001
      API_TOKEN: ${API_TOKEN}
    volumes: ["backups:/backups"]

volumes:
  n1:
  n2:
  n3:
  backups:
