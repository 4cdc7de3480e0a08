/** How long a stopping node waits for a request in progress, or for a save. */
export const stopTimeoutMs = 2000
