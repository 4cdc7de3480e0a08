// The scenarios that wait for no long time.

import { jobs } from './jobs.ts'

export const quick = [jobs]
