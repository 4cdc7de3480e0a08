// The headers with which a node signs a request to an application.

import { Webhook } from 'standardwebhooks'
import { appSecret } from '../../../scripts/harness/app-secret.ts'

/** `name` is what follows the cluster and the node in `webhook-id`, such as `position-1` or `restore-7`. */
export function signedHeaders(name: string, content = '', secret = appSecret): Record<string, string> {
  const [id, now] = [`test-n1-${name}`, new Date()]
  return {
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign(id, now, content),
  }
}
