// The planted bugs of `wait=delivered`, `redeliver`, `skip` and the positions of listeners. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const listener = 'server/delivery/listener/listener.ts'
const parts = 'server/delivery/listener/parts.ts'
const probing = 'server/delivery/listener/probing.ts'
const sender = 'server/delivery/listener/sender.ts'
const named = 'server/delivery/listener/named-position.ts'

function inScene(title: string, planted: PlantedBug): PlantedBug {
  return { ...planted, directed: `test/sim/slow/listeners.test.ts: ${title}` }
}

export const listenerBugs: readonly PlantedBug[] = [
  bug(
    'barrier does not wait for the listener',
    'server/node/reads/reads.ts',
    'while (this.#deliveredIndex < index)',
    'while (false)',
  ),
  bug(
    'barrier hides the position of the listener',
    'server/node/reads/reads.ts',
    'position: listener.progress.position',
    'position: 0',
  ),
  bug(
    'proposal does not wait for the listener',
    'server/node/writes/proposals.ts',
    'if (isUndelivered && ',
    'if (false && ',
  ),
  bug(
    'overruled redelivery reported as taken',
    sender,
    "{ outcome: 'overruled', position: outcome.position }",
    "{ outcome: 'taken' }",
  ),
  bug(
    'skip overlooks what a listener has taken',
    listener,
    "takenIndex) return 'applied'",
    "takenIndex) return 'waiting'",
  ),
  bug(
    'strict skip ignores the listeners',
    'server/node/writes/skipping.ts',
    "ofListeners = mode === 'strict'",
    'ofListeners = false',
  ),
  bug(
    'log is not kept for listeners',
    'server/node/application/listeners.ts',
    'return !lacksRoom(',
    'return false && !lacksRoom(',
  ),
  {
    ...bug(
      'probe races with a batch',
      listener,
      'return this.#sender.probe(source)',
      `(this as any).probing ??= this.#sender.probe(source).then(() => { (this as any).probing = null; sleeper.wake() })
    if (probeInMs === 0) return sleeper.sleep()`,
    ),
    failsWith: /^a probe never overlaps a batch/,
  },
  bug(
    'probe sent before the commands',
    listener,
    'else if (index >= tracker.commitIndex) await',
    `else if (reason === null && this.#probes?.dueInMs(false) === 0) await this.#sender.probe(source)
      else if (index >= tracker.commitIndex) await`,
  ),
  bug('probe sent without the setting', probing, 'return isOn ? this.schedule : null', 'return this.schedule'),
  bug(
    'probe names a number that is unsafe to save',
    probing,
    "if (this.#setting !== 'auto') return",
    'if (true) return',
  ),
  bug('header of a listener that takes probes ignored', probing, ' || answer.http?.takesProbes === true', ''),
  inScene(
    'nearly full disks keep the commands',
    bug(
      'untaken commands dropped',
      'server/node/application/listeners.ts',
      'return untakenAfter + 1',
      'return Infinity',
    ),
  ),
  bug('probe sent to an idle listener', parts, 'isRegular: options.gate !== null', 'isRegular: true'),
  bug('probe not repeated with a health check', parts, 'isRegular: options.gate !== null', 'isRegular: false'),
  bug('probe not sent after a barrier', 'server/node/reads/reads.ts', 'listener.probeSoon()', ''),
  bug('probe confirms any position', sender, "answer.type === 'acknowledged' || (await", 'true || (await'),
  inScene(
    'a dump that is loaded while the answer to a probe',
    bug(
      'probe counts from its answer',
      sender,
      "probes.confirmed(sentMs, 'probe')",
      "probes.confirmed(clock.monotonicMs(), 'probe')",
    ),
  ),
  inScene(
    'a command in a gap counts as delivered only',
    bug('open gap counts as delivered', listener, 'return hasGap || ', 'return '),
  ),
  inScene(
    'a command that other listeners have taken',
    bug('redelivery forgets what was taken', 'server/delivery/listener/place.ts', 'taken: this.takenIndex, ', ''),
  ),
  inScene(
    'a listener that is ahead of the log',
    bug('position of another history forgotten', named, 'await place.refuse(position)', ''),
  ),
  inScene(
    'a timestamp shows a position',
    bug('timestamp of a position ignored', named, 'entry.timestampMs !== timestampMs', 'false'),
  ),
  inScene(
    'a fork that replaces the last delivery',
    bug(
      'place trusted beyond the saved commit',
      'server/delivery/listener/tracker.ts',
      'if (index <= known) return',
      'if (true) return',
    ),
  ),
].map((each) => ({ ...each, needsListeners: true }))
