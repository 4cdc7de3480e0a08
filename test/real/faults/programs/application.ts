// The application of a machine: one of the receivers, behind a web server that misbehaves when its parent says so.

import { setup } from './calls.ts'
import { handwritten } from './receivers/handwritten.ts'
import { hooks } from './receivers/hooks.ts'
import { listener } from './receivers/listener.ts'
import { machine } from './receivers/machine.ts'
import { serve } from './receivers/server.ts'

serve(await { hooks, machine, listener, handwritten }[setup.receiver]())
