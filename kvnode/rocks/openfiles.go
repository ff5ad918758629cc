package rocks

import "golang.org/x/sys/unix"

// openFilesWithin returns how many table files to keep open: half of the process's limit on open files. The other
// half is for connections, logs and snapshots. Open tables make reads faster, because a read of a closed table must
// first open the file and load its index. The result is capped at a number that suffices for several terabytes of
// tables.
func openFilesWithin(limit uint64) int {
	const least, most = 64, 1 << 17
	return int(min(max(limit/2, least), most))
}

// fileLimit returns how many files the process may open. Go raises this number to the hard limit when the process
// starts.
func fileLimit() uint64 {
	const usual = 1024
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return usual
	}
	return limit.Cur
}
