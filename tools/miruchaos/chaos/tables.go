package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// The ballast is incompressible filler data that the test writes to one shard. It is larger than one SST file (32
// MiB), so a compaction must divide it between several files.
const (
	ballastPrefix     = "{ballast}/"
	ballastKeys       = 144
	ballastValueBytes = 256 << 10

	// damagedOffset is the position of the byte that the test flips in an SST file. It lies in the first block, after
	// the first key.
	damagedOffset = 100
	// tableMagic is the magic number at the end of a complete SST file.
	tableMagic = "\xf7\xcf\xf4\x85\xb7\x41\xe2\x88"
)

func ballastKey(i int) string { return fmt.Sprintf("%s%03d", ballastPrefix, i) }

// damagedTable checks that a scan does not silently miss keys when it moves from a good SST file to a corrupt one. It
// flips a byte in the first block of a file that is not the first of its RocksDB level. A scan that reaches that file
// must fail until the replica is rebuilt.
func damagedTable(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	if err := c.writeBallast(ctx); err != nil {
		return "", err
	}
	route, victim, err := c.replicaOf(ctx, r, ballastPrefix)
	if err != nil {
		return "", err
	}
	said := "damaged a table of " + victim.name + " at a border"
	// Repeat until the store has read a corrupted SST file. Many attempts are needed, because the file must come from
	// a compaction. A compaction starts only after eight flushes, and each attempt causes one flush by restarting the
	// store. A later compaction may also replace the corrupted file before a scan reads it.
	for range 24 {
		if err := errors.Join(c.put(ctx, ballastKey(0), nil), c.audit(ctx, ballastPrefix, c.ballast)); err != nil {
			return said, err
		}
		tables, err := killAfterCompaction(ctx, victim)
		if err != nil {
			return said, err
		}
		if err := errors.Join(flipBytes(tables), victim.start()); err != nil {
			return said, err
		}
		if len(tables) == 0 {
			continue
		}
		// Restart the store automatically during the scan. The store exits if a compaction reads the corrupt block
		// before the scan does.
		supervisor := supervise(ctx, victim)
		err = c.expect(ctx, "the replica is not rebuilt", func(ctx context.Context) error {
			err := c.searchReplica(ctx, route, victim.storeID, ballastPrefix, c.ballast)
			if errors.Is(err, errIncomplete) {
				return launch.Fatal(err)
			}
			return err
		})
		if err := errors.Join(err, supervisor.stop()); err != nil {
			return said, err
		}
		if slices.ContainsFunc(tables, c.logged) {
			return said, c.audit(ctx, ballastPrefix, c.ballast)
		}
	}
	return said, errors.New("no scan met a damaged table, so nothing is known")
}

// writeBallast writes enough ballast to span several SST files, unless it has already done so.
//
// The test must later recognize the files that come from a compaction. For this purpose, every second write goes to
// the lowest filler key. Each file from a memtable flush then begins with this key. A file that begins with another
// filler key must come from a compaction.
func (c *cluster) writeBallast(ctx context.Context) error {
	source := rand.NewChaCha8([32]byte{})
	for len(c.ballast) < ballastKeys {
		key, value := ballastKey(len(c.ballast)+1), make([]byte, ballastValueBytes)
		_, _ = source.Read(value) // never fails
		if err := errors.Join(c.put(ctx, key, value), c.put(ctx, ballastKey(0), nil)); err != nil {
			return err
		}
		c.ballast = append(c.ballast, key)
	}
	return nil
}

// killAfterCompaction waits until a store has finished writing SST files, and kills the store. It returns the files
// that begin in the middle of the ballast. The caller uses them to test a scan that crosses the border from a good file
// into a corrupt one.
func killAfterCompaction(ctx context.Context, store *process) (borders []string, err error) {
	time.Sleep(200 * time.Millisecond) // let a pending compaction start; if it starts later, the caller retries
	err = launch.Await(ctx, mendTakes, func(context.Context) error {
		borders = nil
		tables, err := filepath.Glob(filepath.Join(store.dataDir, "db", "*.sst"))
		for _, path := range tables {
			head, err := readTableHead(path)
			if err != nil {
				return err
			}
			if bytes.Contains(head, []byte(ballastPrefix)) && !bytes.Contains(head, []byte(ballastKey(0))) {
				borders = append(borders, path)
			}
		}
		return err
	})
	return borders, errors.Join(err, store.kill())
}

// readTableHead returns the first bytes of an SST file. It fails if RocksDB is still writing the file.
func readTableHead(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	head, tail := make([]byte, damagedOffset), make([]byte, len(tableMagic))
	if _, err := f.ReadAt(tail, info.Size()-int64(len(tail))); err != nil || string(tail) != tableMagic {
		return nil, fmt.Errorf("%s is still being written", path)
	}
	_, err = f.ReadAt(head, 0)
	return head, err
}

// flipBytes corrupts one byte in each of the given SST files. It skips files that no longer exist.
func flipBytes(tables []string) error {
	for _, path := range tables {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		var b [1]byte
		if _, err = f.ReadAt(b[:], damagedOffset); err == nil {
			_, err = f.WriteAt([]byte{^b[0]}, damagedOffset)
		}
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
