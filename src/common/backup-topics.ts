// The store keeps only one failure per member, so a failed copy would overwrite a failed backup. To keep both, a report
// about a copy uses a member name with a suffix, such as "n1/copy". No real node can have such a name.

/** `copy`: the copy to another machine has failed. `earlier`: the directory has backups of a lost cluster. */
export type BackupTopic = 'copy' | 'earlier'

export function filedUnder(member: string, topic: BackupTopic | undefined): string {
  return topic === undefined ? member : `${member}/${topic}`
}

export function parseFiled(filed: string): { readonly member: string; readonly topic: BackupTopic | undefined } {
  const [, member = filed, topic] = /^(.*)\/(copy|earlier)$/.exec(filed) ?? []
  return { member, topic: topic as BackupTopic | undefined }
}
