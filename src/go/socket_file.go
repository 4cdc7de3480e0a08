//go:build unix

package raftsidecar

import (
	"fmt"
	"syscall"
)

// socketFileAt returns DEVICE:INODE, which is the same through every link and mount. It returns "" if the file cannot
// be examined.
func socketFileAt(path string) string {
	var file syscall.Stat_t
	if syscall.Stat(path, &file) != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", uint64(file.Dev), uint64(file.Ino))
}
