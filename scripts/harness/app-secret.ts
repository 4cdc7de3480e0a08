// The APP_SECRET of the nodes that tests and benchmarks start. Their applications get the same one.

export const appSecret = `whsec_${Buffer.from('known to all tests and benchmarks').toString('base64')}`
