// Every target of `npm run fuzz`, in the order in which they run.

import * as answers from './answers.ts'
import * as channel from './channel.ts'
import * as files from './files.ts'
import * as handshake from './handshake.ts'
import * as http from './http.ts'
import * as limits from './limits.ts'
import * as logFiles from './log-files.ts'
import * as peerMessages from './peer-messages.ts'
import type { FuzzTarget } from './target.ts'

export const targets: readonly FuzzTarget[] = [handshake, peerMessages, http, channel, answers, files, logFiles, limits]
