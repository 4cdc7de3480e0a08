// How `cluster` reads the answer of `sudo -l`. The texts have the form that sudo 1.9.13 prints.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sudoFinding } from '../../../src/cli/cluster/sudo-log.ts'

function answer({ general = 'use_pty', bound = '', rule = '' }): string {
  return `admin
Matching Defaults entries for admin on n1:
    env_reset, secure_path=/usr/sbin\\:/usr/bin, ${general}

Runas and Command-specific defaults for admin:
    ${bound}

User admin may run the following commands on n1:
    (ALL : ALL) NOPASSWD: ALL
    ${rule}`
}

const byDefaults = /^sudo LOGS.*\n {2}Defaults:admin !log_input, !log_output$/
const byRule = /^sudo LOGS.*\n {2}admin ALL=\(root\) NOPASSWD: NOLOG_INPUT: NOLOG_OUTPUT: /

test('a finding names the line that overrides the cause of the logging', () => {
  for (const general of [
    'log_input',
    'log_stdout',
    'log_input, log_output, !log_input',
    'log_input, a="b, !log_input"',
  ])
    assert.match(String(sudoFinding(answer({ general }))), byDefaults)
  assert.match(String(sudoFinding(answer({ general: 'log_input', rule: '(pg) NOLOG_INPUT: ALL' }))), byDefaults)
  for (const given of [
    { bound: 'Defaults>pg use_pty    Defaults!/bin/sh, /bin/bash !log_output, log_input' },
    { bound: 'Defaults>root log_stdin' },
    { rule: '(root) NOPASSWD: LOG_OUTPUT: /bin/ls, /usr/bin/bash' },
  ])
    assert.match(String(sudoFinding(answer(given))), byRule)
})

test('root, an exempt user and the logging of other commands get no finding', () => {
  assert.equal(sudoFinding(''), null)
  for (const given of [
    {},
    { general: 'log_input, log_output, !log_input, !log_output' },
    { general: 'log_input', rule: '(root) NOPASSWD: NOLOG_INPUT: NOLOG_OUTPUT: /usr/bin/bash, /bin/bash' },
    { bound: 'Defaults!/usr/bin/psql log_input', rule: '(root) LOG_INPUT: /bin/ls' },
  ])
    assert.equal(sudoFinding(answer(given)), null)
})

test('an answer that leaves a doubt does not pass for a no', () => {
  for (const text of [
    'admin\nsudo: not found',
    answer({ bound: 'Defaults!/usr/bin/* log_input' }),
    answer({ general: 'log_input', bound: 'Defaults>root !log_input' }),
  ])
    assert.match(String(sudoFinding(text)), /^Cannot find out/)
})
