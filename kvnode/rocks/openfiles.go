package rocks

import "golang.org/x/sys/unix"

// openFilesWithin returns how many table files to keep open: half of the process's limit on open files. The other
// half is for connections, logs and snapshots. A read of a closed table must first open it and load its index. The
// upper bound covers some terabytes.
func openFilesWithin(limit uint64) int {
	const least, most = 64, 1 << 17
	return int(min(max(limit/2, least), most))
}

// fileLimit returns how many files the process may open. Go raises it to the hard limit at the start.
func fileLimit() uint64 {
	const usual = 1024
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return usual
	}
	return limit.Cur
}
