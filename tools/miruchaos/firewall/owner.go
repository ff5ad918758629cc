package firewall

import (
	"fmt"
	"net"
	"slices"

	"github.com/prometheus/procfs"
)

// openedBy reports whether one of the processes holds the other end of an accepted connection.
func openedBy(accepted net.Conn, pids []int) (bool, error) {
	inode, err := clientInode(accepted)
	if err != nil {
		return false, err
	}
	socket := fmt.Sprintf("socket:[%d]", inode)
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err != nil {
			return false, err
		}
		files, err := process.FileDescriptorTargets()
		if err != nil {
			return false, err
		}
		if slices.Contains(files, socket) {
			return true, nil
		}
	}
	return false, nil
}
