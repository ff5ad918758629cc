package segment

import (
	"encoding/binary"
	"os"
)

// CutPower simulates a power failure for a log on disk, in tests. Unsynced bytes survive, vanish or are corrupted.
// The given function must return a random number below n. The writers must have stopped.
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
	if draw(2) == 0 { // The published length in the header is persisted only by the next sync.
		binary.LittleEndian.PutUint64(data[publishedAt:], published(0, sum))
	}
	return os.WriteFile(path, data, 0o600) // in place, because a new file would have another inode
}
