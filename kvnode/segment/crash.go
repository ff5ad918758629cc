package segment

import (
	"encoding/binary"
	"os"
)

// CutPower simulates a power failure for a Raft log on disk, in tests. Unsynced bytes randomly survive, vanish or are
// corrupted. The call draw(n) must return a random number in [0, n). All Writers must have stopped.
func CutPower(path string, draw func(n int) int) error {
	d := Dir{options: Options{Path: path}}
	names, err := d.list()
	if err != nil {
		return err
	}
	for _, n := range names {
		if err := cutPower(d.path(n), draw); err != nil {
			return err
		}
	}
	return nil
}

func cutPower(path string, draw func(n int) int) error {
	data, err := os.ReadFile(path)
	if err != nil || len(data) < headerBytes {
		return err
	}
	_, sum, err := decodeHeader(data)
	if err != nil {
		return err
	}
	synced, err := publishedLength(data, sum)
	if err != nil {
		return err
	}
	promised := headerBytes + int(synced)
	data = data[:promised+draw(len(data)-promised+1)]
	if loose := len(data) - promised; loose > 0 && draw(2) == 0 {
		data[promised+draw(loose)] ^= 0x55
	}
	// In half of the cases, simulate a lost update of the header, by resetting the length of the valid records. The
	// Writer updates that length only after syncing the records, so a real power failure can lose the update.
	if draw(2) == 0 {
		binary.LittleEndian.PutUint64(data[publishedAt:], published(0, sum))
	}
	// Overwrite the file in place, to keep its inode. Recovery distrusts a file whose inode has changed, because it
	// may be an outdated copy.
	return os.WriteFile(path, data, 0o600)
}
