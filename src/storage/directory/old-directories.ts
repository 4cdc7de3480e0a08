// A restore, a recovery or a reset keeps the files that it replaces in a subdirectory of the data directory, such as
// `old-20300101T125900Z`. No node reads an old directory, and only the operator deletes one.

export function isOldDirectoryName(name: string): boolean {
  return /^old-\d{8}T\d{6}Z$/.test(name)
}
