// The view of the application in a real browser, in front of three real nodes with their applications.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Page } from 'playwright-core'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { startSeats } from '../../../tools/cli/seats.ts'
import { patiently, Stage } from '../../../tools/cluster/machine/stage.ts'
import { skip } from '../../../tools/dashboard/browser.ts'
import { assertFlawless, hasTexts, rowsOf, sees, usePages } from '../../../tools/dashboard/pages.ts'
import { soakTest } from '../../../tools/variants.ts'
import { notebook } from '../cluster/machine/notebook.ts'

const openPage = usePages()
const markup = '<img src=x onerror=alert(1)>'

function button(page: Page, name: string) {
  return page.getByRole('button', { name, exact: true })
}

test('an operator follows a problem to the answers that differ, and repairs the instance', { skip }, async (t) => {
  const { cluster, seats, client, contest } = await startSeats(t, { deterministic: true })
  const page = await openPage(t, cluster.get('n1').apiUrl)
  seats.n1.restart({ deterministic: true, version: 2 })
  seats.n3.sellsTwice = true
  const index = await contest('D1', markup)
  await sees(page, 'It is set aside')
  await page.getByRole('link', { name: 'See application' }).first().click()
  await sees(page, `"sold to ${markup}"`)
  await page.locator('pre').getByText(`{"seat":"D1","user":"${markup}"}`).waitFor()
  await hasTexts(rowsOf(page, `The answers to command ${index} differ`), [
    'n1"taken"',
    'n2"taken"',
    `n3outvoted"sold to ${markup}"Repair n3…Accept…`,
  ])
  await rowsOf(page, 'Instances').getByText('set aside').waitFor()
  await sees(page, 'Version in force1Waiting version2')
  await hasTexts(rowsOf(page, 'Instances').locator('[data-name=Version]'), ['2', '1', '1'])
  await rowsOf(page, 'Commands').first().getByText(markup).waitFor()
  await assertFlawless(page)

  seats.n3.sellsTwice = false
  await button(page, 'Repair n3…').click()
  await sees(page, 'n3 saves the state of its application to a file.')
  await assertFlawless(page)
  await button(page, 'Repair').click()
  await rowsOf(page, 'Repairs').getByText('The replaced state is in /').waitFor()
  assert.deepEqual(seats.n3.sold, { D1: 'ada' })
  await button(page, 'Repair n3…').waitFor({ state: 'detached' })

  let seat = 0
  await until('a rate of commands', async () => {
    await client.propose({ seat: `E${seat++}`, user: 'eve' })
    return seat > 20 && (await page.getByText(/^Commands per second[1-9]/).count()) > 0
  })
  await page.getByRole('link', { name: 'Earlier commands' }).click()
  await sees(page, 'Commands before entry')

  // One page of the API holds only two of these.
  for (const large of ['F1', 'F2', 'F3']) await client.propose({ seat: large, user: 'max', note: 'x'.repeat(400_000) })
  await page.getByRole('link', { name: 'Newest commands' }).click()
  await rowsOf(page, 'Commands').first().getByText('"seat":"F3"').waitFor()
  await assertFlawless(page)
})

soakTest('without a majority, the operator must choose the source, or accepts the answers', { skip }, async (t) => {
  const { cluster, seats, contest, untilStatus } = await startSeats(t, { deterministic: true })
  await cluster.kill('n2', 'SIGTERM')
  seats.n3.sellsTwice = true
  await contest('D1')
  const page = await openPage(t, `${cluster.get('n1').apiUrl}/#/application`)
  await sees(page, '"sold to bob"')
  await button(page, 'Repair n1…').click()
  await button(page, 'Repair').click()
  assert.equal(await page.locator('select:invalid').count(), 1)
  await page.getByLabel('Source').selectOption({ label: 'n3, which answered "sold to bob"' })
  await button(page, 'Repair').click()
  await rowsOf(page, 'Repairs').getByText('done', { exact: true }).waitFor()
  assert.deepEqual(seats.n1.sold, { D1: 'bob' })

  const index = await contest('D2')
  const askToAccept = (at: Page) =>
    rowsOf(at, `The answers to command ${index} differ`).filter({ hasText: /^n3/ }).getByText('Accept…').click()
  await askToAccept(page)
  // Another operator is quicker.
  const other = await openPage(t, `${cluster.get('n3').apiUrl}/#/application`)
  await askToAccept(other)
  // The message goes away after a few seconds, so the test looks for it before the click.
  await Promise.all([sees(other, 'The answers of n3 are accepted.'), button(other, 'Accept').click()])
  await untilStatus('n1', ({ machine }) => machine?.findings.length === 0)
  await button(page, 'Accept').click()
  await sees(page, 'Nothing was changed, because this difference of n3 has ended')
  assert.deepEqual([seats.n1.sold.D2, seats.n3.sold.D2], ['ada', 'bob'])
})

test('only an operator can skip a rejected command, and STATUS_LISTEN shows no command', { skip }, async (t) => {
  const { cluster, seats, client, contest, untilProblem } = await startSeats(t, { deterministic: false })
  seats.n3.sellsTwice = true
  await contest('D1')
  await untilProblem('n1', 'results-differ')
  const { index } = await client.propose({ user: markup }, { wait: 'committed' })
  await client.propose({ seat: 'D2', user: 'eve' }, { wait: 'committed' })

  const roles = ['read', 'application', 'operator']
  const tokens = join(cluster.directory, 'tokens')
  await writeFile(tokens, roles.map((role) => `${role}-user ${role} the-token-of-${role}\n`).join(''), { mode: 0o600 })
  const statusListen = `127.0.0.1:${(await freePorts(1))[0]}`
  const n2 = cluster.get('n2')
  await cluster.kill('n2', 'SIGTERM')
  n2.env = { ...n2.env, API_TOKENS_FILE: tokens, STATUS_LISTEN: statusListen }
  cluster.start('n2')
  await until(() =>
    fetch(`http://${statusListen}/v1/status`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )

  const title = `Command ${index} is rejected by n1, n2 and n3`
  const withoutToken = await openPage(t, `http://${statusListen}/#/application`)
  for (const text of [title, 'To see the command, open the address of API_LISTEN.', 'outvoted'])
    await sees(withoutToken, text)
  assert.doesNotMatch(await withoutToken.locator('main').innerHTML(), /D1|bob|Skip…|Recent commands|Deliveries/)

  for (const role of roles) {
    const page = await openPage(t, `${n2.apiUrl}/#/application`)
    await page.getByLabel('Token').fill(`the-token-of-${role}`)
    await page.keyboard.press('Enter')
    for (const text of [title, `{"user":"${markup}"}`, `${markup} names no seat`, '"sold to bob"'])
      await sees(page, text)
    await page.locator('summary', { hasText: '422 rejected' }).first().click()
    await page.locator('.exchange pre').getByText('names no seat').waitFor()
    await hasTexts(page.locator('main button'), role === 'operator' ? ['Skip…', 'Repair n3…', 'Accept…'] : [])
    if (role !== 'operator') continue
    await assertFlawless(page)
    await button(page, 'Skip…').click()
    await sees(page, 'This cannot be undone.')
    await button(page, 'Skip').click()
    await rowsOf(page, 'Commands').getByText('skipped').waitFor()
  }
  await until(() => Object.values(seats).every(({ sold }) => sold.D2 === 'eve'))
})

test('a command of a machine that has thrown is marked with its message', { skip }, async (t) => {
  const stage = await Stage.start()
  const page = await openPage(t, `${stage.placeOf().url}/#/application`)
  t.after(() => stage.close())
  const book = await stage.deploy('n1', notebook)
  await assert.rejects(book.fail(markup, patiently), { code: 'command-failed' })
  const row = page.getByRole('row').filter({ hasText: 'failed' })
  assert.equal(await row.locator('.error').textContent(), markup)
  await assertFlawless(page)
})
