// The problems that a node finds, and the checks of /readyz that they fail.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { floorVersion, olderRelease } from '../../../../../src/common/cluster-version.ts'
import type { NodeStatus, OtherCluster } from '../../../../../src/server/node/contract.ts'
import { Diagnosis, findProblems, type ReadyCheck, summarize } from '../../../../../src/server/node/status/diagnosis.ts'
import {
  application,
  disk,
  fleet,
  lost,
  member,
  nodeStatus,
  report,
  settings,
  troubledFleet,
} from '../../../../tools/statuses.ts'

const down = { reachable: false, leader: false }
const alone = [member('n1'), member('n2', down), member('n3', down)]
const tooOld = (id: string) => member(id, { ...down, refusal: olderRelease(id) })
const self = { id: 'n1', term: 3, self: true, appUrl: null }

interface Case {
  readonly when: string
  readonly change: Partial<NodeStatus>
  readonly says: string
  readonly fails?: readonly ReadyCheck[]
  readonly isCritical?: boolean
}

const effect = 'Writes fail. Reads with `consistency=local` still work.'
const onBoth = "On their machines, run `systemctl status 'raft-sidecar@*'`."
const freeSome =
  'Free some space. If backups are on that disk, move the older ones to another. `df -h` shows the disks.'
const check = "To see whether it answers, run `curl -im5 'http://127.0.0.1:8080/position'`."
const whyThere = 'On the machine of n3, run `raft-sidecar why`.'
const GiB = 1024 ** 3
const otherCluster: OtherCluster = {
  id: 'n2',
  peerAddress: '10.0.0.2:4000',
  digest: 'b2',
  after: { index: 0, term: 0 },
  voters: 3,
  configurationIndex: 1,
  hasQuorum: true,
  continues: 'here',
  isNewerState: false,
}

const cases: readonly Case[] = [
  { when: 'nothing is wrong', change: {}, says: 'All is well: n2 leads, and all 3 members are reachable.' },
  {
    when: 'the only member leads',
    change: { members: [member('n1')], leader: self, holdsQuorum: true, role: 'leader' },
    says: 'All is well: the only member leads.',
  },
  {
    when: 'entries wait for a healthy disk',
    change: { lastIndex: 50_000 },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'the node was removed',
    change: { members: [member('n2'), member('n3')] },
    says: 'n1 is not a member of the cluster, which continues without it. To join again as a new member, stop it, run `raft-sidecar reset` there, and start it.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'the node has left, and has just started again',
    change: { mayReturn: true, members: [member('n2'), member('n3')], uptimeMs: 300 },
    says: 'n1 is not a member yet: it is joining, or returns after it has left the cluster. While it runs, the leader adds it. If this lasts, run `raft-sidecar status` on n2 and n3.',
    fails: ['leader', 'caught-up'],
  },
  {
    when: 'the node has left, and is not added long after its start',
    change: { mayReturn: true, members: [member('n2'), member('n3')] },
    says: 'n1 is not a member yet: it is joining, or returns after it has left the cluster. While it runs, the leader adds it. If this lasts, run `raft-sidecar status` on n2 and n3.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'the node was removed, and nothing shows that the cluster continues',
    change: { leader: null, members: [member('n2', down), member('n3', down)] },
    says: 'n1 is not a member of its cluster any more, and knows no leader. Keep its data until the cluster accepts writes. To see whether it does, run `raft-sidecar status` on n2 and n3.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'another cluster with the same name continues',
    change: { leader: null, otherCluster: { ...otherCluster, continues: 'there' } },
    says: 'Another cluster with the same name continues, so this one accepts no writes. n2 at 10.0.0.2:4000 belongs to it, and it has 3 voters. To bring n1 into it, stop n1, run `raft-sidecar reset` there, and start it again. Keep the old directory: only it has what was written here last.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'the node has an old copy of its data',
    change: { leader: null, otherCluster: { ...otherCluster, continues: 'there', isNewerState: true } },
    says: 'The data of n1 is from an earlier time: n2 at 10.0.0.2:4000 belongs to the same cluster, which has continued with other members. So n1 accepts no writes. Stop n1, run `raft-sidecar reset` there, and start it again: it then joins the others.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'a node of another cluster was found',
    change: { otherCluster },
    says: 'n2 at 10.0.0.2:4000 belongs to another cluster with the same name. This cluster continues. To bring n2 into this cluster, stop it, run `raft-sidecar reset` there, and start it again.',
  },
  {
    when: 'no majority is reachable',
    change: { leader: null, members: alone },
    says: `No leader: n2 and n3 cannot be reached. n1 reaches 1 of 3 voters, itself included, and 2 are needed. ${effect} ${onBoth}`,
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'a learner is reachable, but no majority of the voters',
    change: { leader: null, members: [member('n1'), member('n2', down), member('n3', { role: 'learner' })] },
    says: `No leader: n2 cannot be reached. n1 reaches 1 of 2 voters, itself included, and 2 are needed. ${effect} On its machine, run \`systemctl status 'raft-sidecar@*'\`.`,
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'an election is due',
    change: { leader: null },
    says: `No leader: an election is in progress. ${effect} If this lasts, run \`raft-sidecar why\` on every voter.`,
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'the others refuse the connections of this node',
    change: {
      leader: null,
      members: [
        member('n1'),
        ...['n2', 'n3'].map((id) => member(id, { ...down, refusal: 'Cannot reach it: it has another secret' })),
      ],
    },
    says: `No leader: n2 and n3 refuse the connections of n1. n1 reaches 1 of 3 voters, itself included, and 2 are needed. ${effect} Cannot reach it: it has another secret.`,
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'another member follows a leader that this node does not hear',
    change: {
      leader: null,
      members: [member('n1'), member('n2', down), member('n3', { report: report({ leader: 'n2', unreached: [] }) })],
    },
    says: 'n1 hears nothing from n2, which leads, as n3 says. Writes through n1 fail. Reads with `consistency=local` still work. Check the network between n1 and n2.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'the leader has lost its majority',
    change: { leader: self, role: 'leader', members: alone },
    says: `No majority confirms that n1 still leads. n1 reaches 1 of 3 voters, itself included, and 2 are needed. ${effect} ${onBoth}`,
    fails: ['leader'],
    isCritical: true,
  },
  {
    when: 'the disk of a follower is full',
    change: { disk: { ...disk, isFull: true } },
    says: 'The disk of n1 is full. Writes succeed, because another node leads. Free some space, and the node continues automatically. If backups are on that disk, move the older ones to another. `df -h` shows the disks.',
    fails: ['storage'],
  },
  {
    when: 'the disk of the leader is full, even if it is also slow',
    change: { leader: self, holdsQuorum: true, disk: { ...disk, isFull: true, isStalled: true } },
    says: 'The disk of n1 is full, so it accepts no new keys, jobs or commands. Free some space, and the node continues automatically. If backups are on that disk, move the older ones to another. `df -h` shows the disks.',
    fails: ['storage'],
    isCritical: true,
  },
  {
    when: 'the disk of the leader does not answer',
    change: { leader: self, holdsQuorum: true, disk: { ...disk, isStalled: true } },
    says: 'The disk of n1 does not complete its writes. To see its errors, run `journalctl -k -n 20`.',
    fails: ['storage'],
    isCritical: true,
  },
  {
    when: 'the disk is slow',
    change: { disk: { ...disk, syncMs: 250 } },
    says: 'The disk of n1 is slow: it takes more than 100 ms to make a write durable. To see which programs use it, run `iotop -o`.',
  },
  {
    when: 'the disk is nearly full',
    change: { disk: { ...disk, room: { freeBytes: 1.9 * GiB, totalBytes: 40 * GiB } } },
    says: `The disk of n1 is nearly full. When it is full, n1 accepts no new keys, jobs or commands. ${freeSome}`,
  },
  {
    when: 'less than a tenth of a small disk is free',
    change: { disk: { ...disk, room: { freeBytes: 0.09 * GiB, totalBytes: GiB } } },
    says: `The disk of n1 is nearly full. When it is full, n1 accepts no new keys, jobs or commands. ${freeSome}`,
  },
  {
    when: 'half of a small disk is free',
    change: { disk: { ...disk, room: { freeBytes: GiB / 2, totalBytes: GiB } } },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'nothing is known about the disk',
    change: { disk: { ...disk, syncMs: null, room: null } },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'the store is loading',
    change: { storeIndex: 7, storeLagMs: null },
    says: 'The store is loading: it has applied 7 of 41 entries. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the store has lacked a committed entry for over 3 s',
    change: { storeIndex: 7, storeLagMs: 3001 },
    says: 'The store is loading: it has applied 7 of 41 entries. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the store applies the newest commit in the next turn, as on every follower under load',
    change: { storeIndex: 40, storeLagMs: 20 },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'the node has not caught up since it found its leader',
    change: { storeLagMs: null },
    says: 'n1 is catching up with n2. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the node receives a snapshot',
    change: {
      storeLagMs: null,
      members: [member('n1', { lag: 220, lagMs: 14_000, snapshotPercent: 4 }), member('n2'), member('n3')],
    },
    says: 'n1 is catching up with n2: it has 4 % of the snapshot that it needs. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the log of the node lacks the last seconds',
    change: {
      storeLagMs: 4_000,
      members: [member('n1', { lag: 220, lagMs: 4_000 }), member('n2'), member('n3')],
    },
    says: 'n1 is catching up with n2: its log lacks 220 entries. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'a new leader does not know the log of the node yet',
    change: {
      storeLagMs: null,
      members: [member('n1', { matchIndex: 0, lag: 3848 }), member('n2'), member('n3')],
    },
    says: 'n1 is catching up with n2. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the node has joined, and has no role yet',
    change: { members: [member('n1', { role: 'joining' }), member('n2'), member('n3')] },
    says: 'n1 has joined the cluster, but the leader has not given it a role yet. To wait for it, run `raft-sidecar status --wait`.',
    fails: ['caught-up'],
  },
  {
    when: 'the application rejects a command',
    change: {
      application: { ...application, rejected: { index: 41, reason: 'no such order.' }, blocked: 'it rejects 41' },
    },
    says: 'The application rejects command 41, so delivery stops before it: no such order. Fix the application, or run `raft-sidecar skip 41` to skip the command on every node.',
    fails: ['application'],
    isCritical: true,
  },
  {
    when: 'the application does not answer',
    change: { application: { ...application, blocked: 'the application answered 404' } },
    says: `The application gets no commands: the application answered 404. If the application is stopped, start it. ${check}`,
    fails: ['application'],
    isCritical: true,
  },
  {
    when: 'the application hangs while it applies a command',
    change: { application: { ...application, unanswered: { index: 42, forMs: 6_000 } } },
    says: `The application does not answer. The oldest command that it has not applied is 42. ${check}`,
    fails: ['application'],
    isCritical: true,
  },
  {
    when: 'an idle application hangs',
    change: { application: { ...application, unanswered: { index: null, forMs: 6_000 } } },
    says: `The application does not answer. ${check}`,
    fails: ['application'],
    isCritical: true,
  },
  {
    when: 'the application takes a moment to answer',
    change: { application: { ...application, unanswered: { index: 42, forMs: 3_000 } } },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'one command has waited for 12 s',
    change: { application: { ...application, appliedIndex: 40, lagMs: 12_300 } },
    says: `The application is slow and does not keep up. It has applied everything through index 40. ${check}`,
    fails: ['caught-up'],
  },
  {
    when: 'a million commands have waited for less than a second',
    change: { commitIndex: 1_000_041, storeIndex: 1_000_041, application: { ...application, lagMs: 900 } },
    says: 'All is well: n2 leads, and all 3 members are reachable.',
  },
  {
    when: 'the application has not caught up since the start',
    change: { application: { ...application, lagMs: null } },
    says: `The application has not caught up since this node started. It has applied everything through index 41. ${check}`,
    fails: ['caught-up'],
  },
  {
    when: 'the application lacks a hook',
    change: { application: { ...application, warning: 'The application has no GET /position hook' } },
    says: 'The application has no GET /position hook.',
  },
  {
    when: 'one of three members is down',
    change: { members: [member('n1'), member('n2'), member('n3', down)] },
    says: "n1 does not reach n3. The cluster continues, but one more failure stops all writes. On its machine, run `systemctl status 'raft-sidecar@*'`.",
  },
  {
    when: 'one of five members is down',
    change: { members: [member('n1'), member('n2'), member('n3', down), member('n4'), member('n5')] },
    says: "n1 does not reach n3. The cluster continues, and survives 1 more failure. On its machine, run `systemctl status 'raft-sidecar@*'`.",
  },
  {
    when: 'another member reaches the one that this node does not reach',
    change: { members: [member('n1'), member('n2', { report: report({ unreached: [] }) }), member('n3', down)] },
    says: 'n1 does not reach n3. The cluster continues, but one more failure stops all writes. n2 reaches it, so check the network between n1 and n3.',
  },
  {
    when: 'a member cannot dial this node',
    change: { members: [member('n1'), member('n2'), member('n3', { reachesBack: false })] },
    says: 'n1 reaches n3, but hears nothing from it. Check whether a firewall keeps n3 from dialling n1.',
  },
  {
    when: 'two other members do not reach each other',
    change: {
      members: [
        member('n1'),
        member('n2', { report: report({ leader: 'n2', unreached: [{ id: 'n3', refusal: null }] }) }),
        member('n3', { report: report({ leader: null, unreached: [{ id: 'n2', refusal: null }] }) }),
      ],
    },
    says: 'n2 and n3 do not reach each other, but n1 reaches both. Writes through n3 fail. Check the network between n2 and n3.',
  },
  {
    when: 'a member refuses this node',
    change: { members: [member('n1'), member('n2'), member('n3', { ...down, refusal: 'it forgot its votes' })] },
    says: "n3 and n1 refuse each other's connections: it forgot its votes. To see more, run `journalctl -u 'raft-sidecar@*' -p warning` on both.",
  },
  {
    when: 'a member does not keep up',
    change: {
      leader: self,
      holdsQuorum: true,
      members: [member('n1'), member('n2', { lag: 7, lagMs: 900 }), member('n3', { lag: 52_133, lagMs: 12_300 })],
    },
    says: 'n3 does not keep up: its log lacks 52133 entries. Check its disk and its network. On its machine, run `raft-sidecar why`.',
  },
  {
    when: 'a new member is catching up',
    change: {
      leader: self,
      holdsQuorum: true,
      members: [member('n1'), member('n2'), member('n3', { role: 'joining', lag: 52_133, lagMs: 12_300 })],
    },
    says: 'n3 is still joining, and may lack commands. To wait for it, run `raft-sidecar status --wait` on its machine.',
  },
  {
    when: 'a follower has no report of a new member yet',
    change: { members: [member('n1'), member('n2'), member('n3', { role: 'joining', lag: null, report: null })] },
    says: 'n3 is still joining, and may lack commands. To wait for it, run `raft-sidecar status --wait` on its machine.',
  },
  {
    when: 'a new member is catching up with a cluster that has all its voters',
    change: {
      maxVoters: 3,
      members: [
        member('n1'),
        member('n2'),
        member('n3'),
        member('n4', { role: 'joining', lag: 52_133, lagMs: 12_300 }),
      ],
    },
    says: 'All is well: n2 leads, and all 4 members are reachable. 3 of them vote.',
  },
  {
    when: 'a new member cannot catch up, because its disk is full',
    change: {
      members: fleet((n) => (n === 9 ? { role: 'joining', report: report({ disk: { ...disk, isFull: true } }) } : {})),
    },
    says: 'The disk of w9 is full. Writes succeed, because another node leads. On the machine of w9, run `raft-sidecar why`.',
  },
  {
    when: 'the application of a member that leaves has stopped',
    change: {
      members: fleet((n) =>
        n === 9 ? { report: report({ isLeaving: true, application: { ...application, blocked: 'no' } }) } : {},
      ),
    },
    says: 'All is well: n2 leads, and all 50 members are reachable. 5 of them vote.',
  },
  {
    when: '30 members have the same problem',
    change: { members: troubledFleet },
    says: 'The application of w10 gets no commands: it answered 503. The same kind of problem exists for w11, w12, w13, w14, w15 and 24 more. If the application is stopped, start it. On the machine of w10, run `raft-sidecar why`.',
  },
  {
    when: 'two members without a vote have just stopped answering',
    change: { members: fleet((n) => (n > 48 ? down : {})) },
    says: `w49 and w50 do not answer. They have no vote. ${onBoth}`,
  },
  {
    when: 'most members are lost',
    change: { members: fleet((n) => (n > 5 ? lost : {})) },
    says: 'w6, w7, w8, w9, w10 and 40 more are lost, and have no vote. The cluster continues, and survives 2 more failures. A lost member returns when it runs again, or leaves the list after a day. If all are gone permanently, run `raft-sidecar remove --lost`.',
  },
  {
    when: 'a member without a vote reaches no majority',
    change: {
      id: 'w6',
      role: 'learner',
      leader: null,
      members: fleet((n) => ({ self: n === 6, ...(n < 4 ? down : { report: report({ leader: null }) }) })),
    },
    says: `No leader: n1, n2 and n3 cannot be reached. w6 reaches 2 of 5 voters, and 3 are needed. ${effect} ${onBoth}`,
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'a member without a vote learns that a voter is down',
    change: { id: 'w6', role: 'learner', members: fleet((n) => ({ self: n === 6, ...(n === 4 && down) })) },
    says: "The voter n4 does not answer. The cluster continues, and survives 1 more failure. On its machine, run `systemctl status 'raft-sidecar@*'`.",
  },
  {
    when: 'a leader of the previous release stays below the floor',
    change: { clusterVersion: 12, upgradeWaitsFor: [{ id: 'n3', reason: 'unreachable' }] },
    says: `n1 accepts no writes until the cluster has version ${floorVersion}. The cluster has version 12, because n3 is not reachable. If this lasts, the leader runs an older release, so stop all nodes, upgrade them, and start them.`,
    fails: ['leader'],
    isCritical: true,
  },
  {
    when: 'the other voters are too old for a rolling upgrade',
    change: { leader: null, members: [member('n1'), tooOld('n2'), tooOld('n3')] },
    says: 'No leader: n2 and n3 refuse the connections of n1. n1 reaches 1 of 3 voters, itself included, and 2 are needed. Writes fail. Reads with `consistency=local` still work. n2 runs an older release, so stop all nodes, upgrade them, and start them.',
    fails: ['leader', 'caught-up'],
    isCritical: true,
  },
  {
    when: 'one member is too old for the upgraded majority',
    change: { members: [member('n1'), member('n2'), tooOld('n3')] },
    says: "n3 and n1 refuse each other's connections: n3 runs an older release, so stop all nodes, upgrade them, and start them. To see more, run `journalctl -u 'raft-sidecar@*' -p warning` on both.",
  },
  {
    when: 'a clock is behind',
    change: { members: [member('n1', { clockAheadMs: -7_400 }), member('n2', { clockAheadMs: 4_000 }), member('n3')] },
    says: "The clock of n1 is 7 s behind the quorum's. Synchronize it, for example with NTP. On its machine, run `timedatectl`.",
  },
  {
    when: 'a clock is ahead',
    change: { members: [member('n1'), member('n2'), member('n3', { clockAheadMs: 36_000_000 })] },
    says: "The clock of n3 is 36000 s ahead of the quorum's. Synchronize it, for example with NTP. On its machine, run `timedatectl`.",
  },
  {
    when: 'the disk of another follower is full',
    change: {
      members: [member('n1'), member('n2'), member('n3', { report: report({ disk: { ...disk, isFull: true } }) })],
    },
    says: `The disk of n3 is full. Writes succeed, because another node leads. ${whyThere}`,
  },
  {
    when: 'the disk of the leader is full, as it reports',
    change: {
      members: [member('n1'), member('n2', { report: report({ disk: { ...disk, isFull: true } }) }), member('n3')],
    },
    says: 'The disk of n2 is full, so it accepts no new keys, jobs or commands. On the machine of n2, run `raft-sidecar why`.',
    isCritical: true,
  },
  {
    when: 'the application of another member has not caught up since the start',
    change: {
      members: [
        member('n1'),
        member('n2'),
        member('n3', { report: report({ application: { ...application, lagMs: null } }) }),
      ],
    },
    says: `The application of n3 has not caught up since its node started. It has applied everything through index 41. ${whyThere}`,
  },
  {
    when: 'the application of another member hangs',
    change: {
      members: [
        member('n1'),
        member('n2'),
        member('n3', {
          report: report({ application: { ...application, unanswered: { index: 42, forMs: 6_000 } } }),
        }),
      ],
    },
    says: `The application of n3 does not answer. The oldest command that it has not applied is 42. ${whyThere}`,
  },
  {
    when: 'a member runs another release',
    change: {
      members: [
        member('n1', { report: report() }),
        member('n2', { report: report() }),
        member('n3', { report: report({ version: '0.3.9' }) }),
      ],
    },
    says: 'The members run different releases: 0.4.0 on n1 and n2, 0.3.9 on n3. Upgrade the older ones as the changelog says. `raft-sidecar --version` shows the release on a machine.',
  },
  {
    when: 'a setting differs between the members',
    change: {
      members: [
        member('n1', { report: report({ settings: { HEARTBEAT_INTERVAL_MS: '300', LEASE_READS: 'true' } }) }),
        member('n2', { report: report({ settings: { HEARTBEAT_INTERVAL_MS: '500', LEASE_READS: 'true' } }) }),
        member('n3'),
      ],
    },
    says: 'Settings differ between the members: HEARTBEAT_INTERVAL_MS is 300 on n1, 500 on n2. Give every member the same value in /etc/raft-sidecar, and restart one member at a time.',
  },
  {
    when: 'only some members have a zone',
    change: { members: [member('n1', { zone: 'a', report: report() }), member('n2', { report: report() })] },
    says: 'ZONE is not set on n2. Set it on every member, so that the voters can be spread over the zones.',
  },
  {
    when: 'the log is not compacted',
    change: { compactionBlocked: 'The application offers no snapshots' },
    says: 'The log grows. The application offers no snapshots. To try it now, run `raft-sidecar snapshot`.',
  },
  {
    when: 'the next snapshot does not fit on the disk',
    change: { compactionBlocked: 'Cannot take a snapshot: the disk is too full for it. Free some space' },
    says: 'The log grows. Cannot take a snapshot: the disk is too full for it. Free some space.',
  },
]

describe('the diagnosis', () => {
  it('a log that grows beside a blocked application advises to start the application before a snapshot', () => {
    const blocked = 'connect ECONNREFUSED'
    const status = { ...nodeStatus(), application: { ...application, blocked }, compactionBlocked: blocked }
    const { next } = findProblems(status, settings).find(({ name }) => name === 'log-grows') ?? {}
    assert.equal(next, 'If the application is stopped, start it. To try it now, run `raft-sidecar snapshot`.')
  })

  for (const { when, change, says, fails = [], isCritical = false } of cases) {
    it(`when ${when}, the diagnosis is "${says}"`, () => {
      const status = nodeStatus(change)
      const problems = findProblems(status, settings)
      assert.equal(summarize(status, problems), says)
      assert.deepEqual(problems[0]?.fails ?? [], fails)
      assert.equal(problems[0]?.severity === 'critical', isCritical)
    })
  }

  it('the diagnosis lists every problem, the worst first', () => {
    const own = member('n1', { clockAheadMs: 7_000, report: report({ allowsInsecurePeers: true }) })
    const members = [own, member('n2', down), member('n3', down)]
    const status = nodeStatus({ leader: null, members, disk: { ...disk, isFull: true } })
    const problems = findProblems(status, settings)
    assert.deepEqual(
      problems.map(({ name, member }) => [name, member]),
      [
        ['no-leader', null],
        ['disk-full', null],
        ['member-unreachable', 'n2'],
        ['member-unreachable', 'n3'],
        ['clock-wrong', 'n1'],
        ['insecure-peers', null],
      ],
    )
  })

  it('a protected node names the other members that accept peers without TLS', () => {
    const open = { report: report({ allowsInsecurePeers: true }) }
    const status = nodeStatus({ members: [member('n1'), member('n2', open), member('n3', open)] })
    assert.match(summarize(status, findProblems(status, settings)), /^n2 and n3 accept peers without TLS/)
  })

  it('each voter has its own problem, and members without a vote share one', () => {
    const slow = { report: report({ disk: { ...disk, syncMs: 250 } }) }
    const misses = { report: report({ unreached: ['w20', 'w21'].map((id) => ({ id, refusal: null })) }) }
    const members = fleet((n) => (n === 3 ? misses : n >= 4 && n <= 8 ? slow : n === 50 ? lost : {}))
    assert.deepEqual(
      findProblems(nodeStatus({ members }), settings).map(({ name, member, others }) => [name, member, others]),
      [
        ['member-unreachable', 'w20', ['w21']],
        ['disk-slow', 'n4', undefined],
        ['disk-slow', 'n5', undefined],
        ['disk-slow', 'w6', ['w7', 'w8']],
        ['member-lost', 'w50', undefined],
      ],
    )
  })

  it('a problem begins when it is first seen, and again after it was gone', () => {
    let nowMs = 1_000
    let members = [member('n1'), member('n2'), member('n3', down)]
    const diagnosis = new Diagnosis(
      () => nodeStatus({ members }),
      settings,
      () => nowMs,
    )
    const since = () => diagnosis.problems().map((problem) => [problem.member, problem.sinceMs])
    assert.deepEqual(since(), [['n3', 1_000]])
    nowMs = 2_000
    members = [member('n1'), member('n2', down), member('n3', down)]
    assert.deepEqual(since(), [
      ['n2', 2_000],
      ['n3', 1_000],
    ])
    members = [member('n1'), member('n2'), member('n3')]
    assert.deepEqual(since(), [])
    nowMs = 3_000
    members = [member('n1'), member('n2'), member('n3', down)]
    assert.deepEqual(since(), [['n3', 3_000]])
  })

  it('a problem begins earlier when the status says how old it is', () => {
    const hung = { ...application, unanswered: { index: 42, forMs: 6_000 } }
    const diagnosis = new Diagnosis(
      () => nodeStatus({ application: hung }),
      settings,
      () => 10_000,
    )
    assert.deepEqual(
      diagnosis.problems().map(({ name, sinceMs }) => [name, sinceMs]),
      [['application-hung', 4_000]],
    )
  })
})

it('the advice about a member that is not reached begins with its name that does not resolve', () => {
  const n3 = member('n3', { ...down, unresolved: 'n3.test does not resolve (EAI_AGAIN)' })
  const witness = member('n2', { leader: false, report: report({ leader: 'n3' }) })
  const changes: Partial<NodeStatus>[] = [
    { members: [member('n1'), member('n2'), n3] },
    { members: [member('n1'), member('n2', down), n3], leader: null },
    { members: [member('n1'), witness, n3], leader: null },
    { members: [member('n1'), member('n2'), { ...n3, role: 'standby' }], maxVoters: 2 },
  ]
  for (const change of changes) {
    const [worst] = findProblems(nodeStatus(change), settings)
    assert.match(worst?.next ?? '', /^On n1, n3\.test does not resolve \(EAI_AGAIN\)\. .*name server.*\. \w/)
  }
})
