// GET / serves the status page for operators. Every second, the page fetches /v1/status and /v1/activity, and shows
// them. Its security policy allows no other scripts.

import { createHash } from 'node:crypto'
import { type AddRoute, text } from '../http/route.ts'
import { NoQuery } from '../http/schemas.ts'
import { script } from './status-page/script.ts'
import { style } from './status-page/style.ts'

const page = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>raft-sidecar</title>
<link rel="icon" href="data:,">
<style>${style}</style>
</head>
<body>
<main>
<h1 id="title">raft-sidecar</h1>
<section id="verdict" role="status" aria-live="polite">
<p id="headline">Asking the sidecar…</p>
<p><strong id="level"></strong> <span id="details"></span></p>
<p id="next"></p>
</section>
<form id="token" hidden>
<label>API_TOKEN <input id="secret" type="password" autocomplete="off" required></label>
<button>Show</button>
</form>
<div id="content"></div>
<p id="more" hidden><label><input id="all" type="checkbox"> Show every member</label></p>
<div id="store"></div>
<div id="curves"></div>
<div id="node"></div>
<footer><span id="age"></span> <a href="/readyz?verbose">readyz</a> <a href="/openapi.json">openapi.json</a></footer>
</main>
<script>${script}</script>
</body>
</html>
`

const policy = [
  "default-src 'none'",
  `script-src '${hashOf(script)}'`,
  `style-src '${hashOf(style)}'`,
  "connect-src 'self'",
  'img-src data:',
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ')

export function addStatusPage(route: AddRoute): void {
  const answers = { 200: text('One page that loads nothing else', 'text/html') }
  route(
    'GET /',
    {
      id: 'statusPage',
      role: 'none',
      tag: 'health',
      summary: 'Open the status page in a browser',
      query: NoQuery,
      answers,
    },
    (_request, reply) =>
      reply
        .headers({
          'content-type': 'text/html; charset=utf-8',
          'content-security-policy': policy,
          'x-content-type-options': 'nosniff',
          'referrer-policy': 'no-referrer',
          'cache-control': 'no-cache',
        })
        .send(page),
  )
}

function hashOf(inline: string): string {
  return `sha256-${createHash('sha256').update(inline).digest('base64')}`
}
