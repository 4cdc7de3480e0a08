// The forms that a file of tokens may have, and the token that the command line finds.

import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import {
  loadClientConfig,
  loadConfig,
  loadInstanceConfig,
  tokenOfServiceAt,
} from '../../../src/server/config/config.ts'
import { newTokenLine, parseTokens, readTokens } from '../../../src/server/config/tokens.ts'

const token = 'hidden#0123456789'
const other = 'hidden-9876543210'

const forms = {
  'no line break at its end': `ada read ${token}`,
  'a byte order mark and the line ends of Windows': `\ufeffada read ${token}\r\n\r\n`,
  'tabs and aligned columns': `  ada\t read \u00a0  ${token}  \n`,
  comments: `# name role token\n\nada read ${token} # until May\n#bob read ${other}\n`,
  'a role in capitals': `ada READ ${token}\n`,
  'the same line twice': `ada read ${token}\nada read ${token}\n`,
}
for (const [form, text] of Object.entries(forms)) {
  test(`a file of tokens may have ${form}`, () => {
    assert.deepEqual(parseTokens(text, 'f'), [{ name: 'ada', role: 'read', token }])
  })
}

test('a name may have several tokens, and new tokens differ', () => {
  const text = [newTokenLine('zoë@example.com', 'operator'), newTokenLine('zoë@example.com', 'operator')].join('\n')
  assert.equal(parseTokens(text, 'f').length, 2)
})

const mistakes: readonly (readonly [mistake: string, line: string, cause: RegExp])[] = [
  ['only a token', token, /line 2 has one word/],
  ['no role', `ada ${token}`, /line 2 has 2 words/],
  ['commas', `ada,read,${token}`, /line 2 has one word/],
  ['a name with a space', `Ada King read ${token}`, /line 2 has 4 words/],
  ['an unknown role', `ada admin ${token}`, /line 2 has no role .* read, application, operator/],
  ['swapped columns', `ada ${token} read`, /line 2 has no role/],
  ['a token as its name', `token_hidden read ${token}`, /line 2 has an invalid name/],
  ['a reserved name', `anonymous read ${token}`, /line 2 has an invalid name: .* reserved/],
  ['quotes', `ada read "${token}"`, /line 2 has quotes/],
  ['a short token', 'ada read hidden', /line 2 has an invalid token/],
  ['the token of another line', `ada read ${other}`, /line 2 has the same token as line 1/],
  ['a variable', `ada read $\{hidden_SHOP_TOKEN}`, /line 2 has a variable/],
]
for (const [mistake, line, cause] of mistakes) {
  test(`a line with ${mistake} is refused with its number, and without any token`, () => {
    const isRight = ({ message }: Error) => cause.test(message) && !message.includes('hidden')
    assert.throws(() => parseTokens(`bob operator ${other}\n${line}\n`, 'f'), isRight)
  })
}

test('a file without tokens is refused, and so is a token instead of a path', () => {
  assert.throws(() => parseTokens('# none yet\n', 'f'), /the file has no token/)
  assert.throws(() => readTokens(other), { message: /^Cannot read API_TOKENS_FILE \(ENOENT\)(?!.*hidden)/ })
})

async function directoryWith(t: TestContext, files: Readonly<Record<string, string | Buffer>>): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-tokens-'))
  t.after(() => rm(directory, { recursive: true }))
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(directory, name)), { recursive: true })
    await writeFile(join(directory, name), text)
  }
  return directory
}

test('only the comments in a file of tokens may be in another encoding', async (t) => {
  const directory = await directoryWith(t, {
    comments: Buffer.from(`# Jörg\nada read ${token} # Zoë\n`, 'latin1'),
    name: Buffer.from(`# Jörg\nzoë read ${token}\n`, 'latin1'),
  })
  assert.deepEqual(readTokens(join(directory, 'comments')), [{ name: 'ada', role: 'read', token }])
  assert.throws(() => readTokens(join(directory, 'name')), /name is not UTF-8 text: line 2 has/)
})

test('a file of tokens lets the API listen beyond loopback, and tokens in a variable prevent the start', async (t) => {
  const directory = await directoryWith(t, {})
  const node = { NODE_ID: 'n1', MEMBERS: 'n1=127.0.0.1:4000' }
  const { apiTokensFile } = loadConfig({ ...node, API_LISTEN: '0.0.0.0:4001', API_TOKENS_FILE: 'f' }, directory)
  assert.equal(apiTokensFile, join(directory, 'f'))
  assert.throws(() => loadConfig({ ...node, API_TOKENS: `ada read ${token}` }, directory), {
    message: /^API_TOKENS is not a setting(?!.*hidden)/,
  })
})

test('the command line takes the strongest token that it may read, and only for the address of its node', async (t) => {
  const directory = await directoryWith(t, {
    'orders.env': 'API_LISTEN=0.0.0.0:5001\n',
    'private/orders/tokens': `ada read ${other}\nroot operator ${token}\nroot operator ${token}-new\n`,
    'private/broken/tokens': '',
    'others.env': '',
  })
  assert.equal(loadClientConfig({ API_TOKENS_FILE: 'private/orders/tokens' }, directory).apiToken, token)
  assert.equal(
    loadClientConfig({ API_TOKENS_FILE: 'private/orders/tokens', API_TOKEN: other }, directory).apiToken,
    other,
  )
  assert.equal(loadInstanceConfig('orders', directory, {}).apiToken, token)
  assert.equal(loadInstanceConfig('others', directory, {}).apiToken, null)
  assert.equal(loadInstanceConfig('others', directory, { API_TOKEN: other }).apiToken, other)
  assert.equal(tokenOfServiceAt('http://localhost:5001/', directory), token)
  assert.equal(tokenOfServiceAt('http://127.0.0.1:4001', directory), null)
})
