// The programs here are written for Redis. Only `--import raft-sidecar/bullmq/register` moves them to a sidecar.

export const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) }
