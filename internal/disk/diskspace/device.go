package diskspace

import "syscall"

// IsOnOwnDisk reports whether a directory shares a file system with the operating system or with the installed
// daemons' data, and so would be lost with the machine. "root" is put before all paths, and is empty except in tests.
func IsOnOwnDisk(root, dir string) bool {
	return sameDevice(root+dir, root+"/") || sameDevice(root+dir, root+"/var/lib/miruvor")
}

func sameDevice(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}
