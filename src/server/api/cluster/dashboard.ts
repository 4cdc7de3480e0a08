// GET / serves the dashboard: one file with its script and its style. The node reads the file when it starts, because
// an upgrade of the package replaces it with a page that needs the next release.

import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { dashboardFile } from '../../../common/package.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, plainText } from '../http/route.ts'
import type { ApiContext } from '../options.ts'

export function addDashboard(route: AddRoute, { answers }: ApiContext): void {
  const reading = readFile(dashboardFile).catch((error: Error) => error)
  route(
    'GET /',
    {
      id: 'statusPage',
      role: 'none',
      tag: 'health',
      summary: 'Open the dashboard in a browser',
      // A proxy that signs people in may add parameters.
      query: null,
      answers: { 200: plainText('One page that loads nothing else', 'text/html') },
      problems: ['not-found', 'too-many-streams'],
    },
    async (_request, reply) => {
      const page = await reading
      if (page instanceof Error) {
        const advice = 'Run `npm run build`, or install again. Then restart the node.'
        throw new Refusal('not-found', `Cannot read the dashboard: ${page.message}. ${advice}`)
      }
      const headers = {
        'content-type': 'text/html; charset=utf-8',
        'content-security-policy': policyOf(page),
        'x-content-type-options': 'nosniff',
        'referrer-policy': 'no-referrer',
        'cache-control': 'no-cache',
      }
      await answers.make(
        reply,
        'monitoring',
        () => ({ body: page }),
        () => void reply.headers(headers).send(page),
      )
    },
  )
}

/** Allows only the page's own script and style, and lets no script turn text into markup. */
function policyOf(page: Buffer): string {
  const hashOf = (tag: string) => {
    const inline = page.subarray(page.indexOf(`<${tag}>`) + `<${tag}>`.length, page.lastIndexOf(`</${tag}>`))
    return `'sha256-${createHash('sha256').update(inline).digest('base64')}'`
  }
  return [
    "default-src 'none'",
    `script-src ${hashOf('script')}`,
    `style-src ${hashOf('style')}`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
  ].join('; ')
}
