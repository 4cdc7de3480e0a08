// Plays each scenario that its parent names, and answers with the transcript.

import { scenarios } from '../scenarios/all.ts'
import { Scene } from '../scenarios/scene.ts'
import { connection } from './connection.ts'

export interface Request {
  readonly title: string
  readonly queue: string
}

process.on('disconnect', () => process.exit())
process.on('message', async ({ title, queue }: Request) => {
  const scene = new Scene(queue, connection)
  try {
    await scenarios[title]?.(scene, await scene.queue())
    const transcript = await scene.transcript()
    await scene.close()
    process.send?.({ queue, transcript })
  } catch (error) {
    process.send?.({ queue, error: Object(error).stack })
    await scene.close()
  }
})
