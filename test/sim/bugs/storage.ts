// The planted bugs of src/server/storage/. See planted-bugs.ts.

import { bug, bugs, type PlantedBug } from './bug.ts'

export const storageBugs: readonly PlantedBug[] = [
  // Elections (§5.2, §5.4.1)
  {
    ...bug(
      'double vote after a restart',
      'server/storage/small-files/metafile.ts',
      'hardState: { currentTerm, votedFor },',
      'hardState: { currentTerm, votedFor: null },',
    ),
    directed: 'test/alone/storage/small-files/slot-file.test.ts: the metafile keeps identity, term and vote',
  },
  // Storage
  {
    ...bug(
      'append not synced',
      'server/storage/log/log.ts',
      'await this.#put(bytes, position.offset)\n    await this.#file.sync()',
      'await this.#put(bytes, position.offset)',
    ),
    directed: 'test/alone/storage/log/append.test.ts: every pending and later save rejects after a failed',
  },
  {
    ...bug(
      'term and vote not synced',
      'server/storage/small-files/slot-file.ts',
      'await this.#file.sync().catch(neverAgain)\n    this.#doubled',
      'this.#doubled',
    ),
    directed:
      'test/alone/storage/small-files/slot-file.test.ts: a value that an opened file returns is durable, even if the last sync had failed',
  },
  {
    ...bug(
      'metafile slot reused',
      'server/storage/small-files/slot-file.ts',
      'this.#newest.number === 0 ? 1 : 0',
      'this.#newest.number',
    ),
    directed:
      'test/alone/storage/small-files/slot-file.test.ts: writes alternate between the slots, and the newest value is read',
  },
  {
    ...bug(
      'entries saved before their term',
      'server/storage/storage.ts',
      'await this.#whenRoom(() => this.#metafile.save(hardState))\n',
      'await this.#log.append(group.entries, () => Math.min(...this.#pending.map((each) => each.replacesFrom)))\n      await this.#whenRoom(() => this.#metafile.save(hardState))\n      group.entries.length = 0\n',
    ),
    directed: 'test/alone/storage/slow/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'torn tail accepted',
      'server/storage/log/segment.ts',
      'return crc32(content) === header.contentChecksum ? content : null',
      'return content',
    ),
    directed: 'test/alone/storage/directory/recovery.test.ts: is cut off durably and reported',
  },
  {
    ...bug(
      'torn tail left behind',
      'server/storage/log/recover-log.ts',
      'if (torn) await cut(disk, directory, torn)',
      '',
    ),
    directed:
      'test/alone/storage/directory/recovery.test.ts: a torn batch that was cut off does not return when the log continues in the next segment',
  },
  {
    ...bug(
      'corrupt record truncated as torn',
      'server/storage/log/recover-log.ts',
      'if (bad.mark && isBefore(log.torn.at, bad.mark)) {',
      'if (bad.mark && isBefore(bad.mark, log.torn.at)) {',
    ),
    directed: 'test/alone/storage/directory/recovery.test.ts: damage in a batch that is not the last one is refused',
  },
  {
    ...bug(
      'last batch trusted from the page cache',
      'server/storage/log/recover-log.ts',
      'await makeCertain(disk, directory, log)',
      '',
    ),
    directed: 'test/alone/storage/log/append.test.ts: every pending and later save rejects after a failed',
  },
  {
    ...bug('name of a new file not synced', 'server/storage/disk/disk.ts', 'await disk.syncDirectory(directory)', ''),
    directed:
      'test/alone/storage/small-files/slot-file.test.ts: crashes while a slot file is being opened never lose its newest value',
  },
  {
    ...bug(
      'mark written too early',
      'server/storage/log/log.ts',
      'position, mark: this.#durableEnd, records, firstIndex })',
      'position, mark: { ...position, offset: position.offset + bytes.length }, records, firstIndex })',
    ),
    directed: 'test/alone/storage/log/append.test.ts: records can have any size, even larger than a segment or a batch',
  },
  {
    ...bug(
      'new file named before its content is synced',
      'server/storage/disk/disk.ts',
      'await fill(file)\n    await file.sync()',
      'await fill(file)',
    ),
    directed: 'test/alone/storage/slow/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'log reset before its snapshot is durable',
      'server/storage/storage.ts',
      'await this.#snapshots.install(group.snapshot.lastIncluded)\n      await this.#log.beginAfter(group.snapshot.lastIncluded)',
      'await this.#log.beginAfter(group.snapshot.lastIncluded)\n      await this.#snapshots.install(group.snapshot.lastIncluded)',
    ),
    directed: 'test/alone/storage/slow/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'log not reset after a snapshot is installed',
      'server/storage/storage.ts',
      'await this.#log.beginAfter(group.snapshot.lastIncluded)\n    }',
      '}',
    ),
    directed: 'test/alone/storage/slow/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'log kept after its snapshot has replaced it',
      'server/storage/snapshots/recover-snapshots.ts',
      'return snapshot === null || contents.termAt(snapshot.index) === snapshot.term',
      'return true',
    ),
    directed: 'test/alone/storage/slow/crash.test.ts: loses nothing acknowledged, and recovered data is durable',
  },
  {
    ...bug(
      'segment removed that still holds entries',
      'server/storage/log/log.ts',
      'this.#wantedFrom = position.segment',
      'this.#wantedFrom = position.segment + 1',
    ),
    directed:
      'test/alone/storage/log/compaction.test.ts: a compaction hides entries immediately, and removes only segments that hold no other entries',
  },
  {
    ...bug(
      'segments never removed',
      'server/storage/log/log.ts',
      'for (; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
      'for (; this.#firstSegment < 0; this.#firstSegment++) {',
    ),
    directed:
      'test/alone/storage/log/compaction.test.ts: a compaction hides entries immediately, and removes only segments that hold no other entries',
  },
  {
    ...bugs('segments removed from the end', [
      [
        'server/storage/log/log.ts',
        'for (; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
        'for (const first = this.#firstSegment; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {',
      ],
      [
        'server/storage/log/log.ts',
        'number = this.#firstSegment',
        'number = first + this.#wantedFrom - 1 - this.#firstSegment',
      ],
    ]),
    directed:
      'test/alone/storage/log/compaction.test.ts: segments are removed in order, and each removal is durable before the next',
  },
  {
    ...bug(
      'name of a snapshot not synced',
      'server/storage/snapshots/snapshot-store.ts',
      'await disk.syncDirectory(directory).catch((error: unknown) => {\n        throw failed(error)\n      })',
      'void failed',
    ),
    directed: 'test/alone/storage/snapshots/snapshots.test.ts: the storage fails when the disk fails at',
  },
  {
    ...bug(
      'newest snapshot is the one that was named last',
      'server/storage/snapshots/snapshot-store.ts',
      'if (this.#stored.at(-1)?.index === lastIncluded.index) this.#newest = verified',
      'this.#newest = verified',
    ),
    directed:
      'test/alone/storage/snapshots/snapshots.test.ts: an older snapshot that is finished later does not become the newest one',
  },
  {
    ...bugs('corrupt snapshot accepted', [
      [
        'server/storage/snapshots/snapshot-file.ts',
        'if (crc32(content, beforeContent) !== stored) throw chunkDamaged(this.#offset)',
        '',
      ],
      [
        'server/storage/snapshots/snapshot-file.ts',
        'if (readU32(yield checksumBytes, 0) !== checksum)',
        'if ((yield checksumBytes).length === 0)',
      ],
      [
        'server/storage/snapshots/snapshot-file.ts',
        'if (crc32(chunk.subarray(4)) !== readU32(chunk, 0)) throw chunkDamaged(offset)',
        '',
      ],
    ]),
    directed:
      'test/alone/storage/snapshots/snapshot-file.test.ts: a flipped bit anywhere is detected at or before its offset',
  },
  // Disks that fail
  {
    ...bug(
      'write to a full disk taken for complete',
      'server/storage/log/log.ts',
      'await this.#options.space.retry(error, bytes.length, () => this.#file.write(bytes, offset))',
      'void error',
    ),
    directed: 'test/real/slow/storage/full-disk.test.ts: the storage continues after the disk was full for a moment',
  },
  {
    ...bug(
      'full disk taken for a fatal error',
      'server/storage/disk/space.ts',
      'if (!isDiskFull(error)) throw error\n    this.#needs++',
      'if (error) throw error\n    this.#needs++',
    ),
    directed: 'test/real/slow/storage/full-disk.test.ts: the storage continues after the disk was full for a moment',
  },
  {
    ...bug(
      'disk full in spite of past segments',
      'server/storage/disk/space.ts',
      'this.#hasPast ? await this.#dropPast() : this.#hasGivenWay',
      'false',
    ),
    directed: 'test/alone/storage/log/slow/past-segments.test.ts: past segments give way to',
  },
  bug(
    'past segments claimed across an installed snapshot',
    'server/storage/log/past-keeper.ts',
    'this.#restart = restart\n',
    'void restart\n',
  ),
  {
    ...bug(
      'waiting write not repeated when there is room',
      'server/storage/disk/space.ts',
      'for (const wake of woken) wake()',
      'for (const wake of woken.slice(1)) wake()',
    ),
    directed: 'test/real/slow/storage/full-disk.test.ts: saves wait for room when the disk stays full',
  },
  {
    ...bug(
      'failed sync of a snapshot overlooked',
      'server/storage/snapshots/snapshot-store.ts',
      'throw this.#options.failed(error)',
      "throw new StorageFullError('Cannot take a snapshot', { cause: error })",
    ),
    directed: 'test/alone/storage/snapshots/snapshots.test.ts: the storage fails when the disk fails at',
  },
  // Moved machines, and several clusters with one name
  bugs('two founders win the same members', [
    [
      'server/storage/small-files/newcomer-file.ts',
      'if (founder === this.#founder) return this.#incarnation',
      'return this.#incarnation',
    ],
    [
      'server/founding/search.ts',
      'if (this.#founding !== null && this.#founding.by !== founder)',
      'if (founder === null)',
    ],
    // The losing cluster would give way, which hides the bug.
    ['server/node/members/rivals.ts', 'return other.hasQuorum && isStronger(other, this.#strength)', 'return false'],
  ]),
]
