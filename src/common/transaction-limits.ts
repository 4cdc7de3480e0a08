// The size of a transaction. The store refuses a larger one, so the clients divide their work by it.

/** The most changes of one transaction, and the most conditions. Another value needs a new cluster version. */
export const maxChanges = 128
