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

// The ballast is incompressible data of one shard. It exceeds a table file (32
// MiB), so that a compaction has to begin a new file within it.
const (
	ballastPrefix     = "{ballast}/"
	ballastKeys       = 144
	ballastValueBytes = 256 << 10

	// damagedOffset is in the first block of a table, behind its first key.
	damagedOffset = 100
	// tableMagic ends a complete table file.
	tableMagic = "\xf7\xcf\xf4\x85\xb7\x41\xe2\x88"
)

func ballastKey(i int) string { return fmt.Sprintf("%s%03d", ballastPrefix, i) }

// damagedTable flips a byte in the first block of a RocksDB table file that is not the first file of its level. A
// scan that crosses into that file must fail until the replica is rebuilt.
func damagedTable(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	if err := c.writeBallast(ctx); err != nil {
		return "", err
	}
	route, store, err := c.replicaOf(ctx, r, ballastPrefix)
	if err != nil {
		return "", err
	}
	victim := c.stores[store-1]
	said := "damaged a table of " + victim.name + " at a border"
	// Each restart flushes a table, and eight of them start a compaction. A compaction
	// may also replace the damaged table, so there are several attempts.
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
		supervisor := supervise(ctx, victim) // the store exits if a compaction is the first to read the damage
		err = c.expect(ctx, "the replica is not rebuilt", func(ctx context.Context) error {
			err := c.searchReplica(ctx, route, store, ballastPrefix, c.ballast)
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

// writeBallast writes the large values that fill several table files (the ballast), once in a run. After each value
// it rewrites the ballast's lowest key, so that every flushed table file begins with that key. Only a compaction can
// then make a file that begins within the ballast.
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

// killAfterCompaction kills a store at a moment when it is writing no table file. It returns the store's table files
// that begin in the middle of the ballast keys.
func killAfterCompaction(ctx context.Context, store *process) (borders []string, err error) {
	time.Sleep(200 * time.Millisecond) // nothing shows a compaction that is about to begin; missing it costs an attempt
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

// readTableHead returns the first bytes of a table, and an error if it is incomplete.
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

// flipBytes damages the tables that still exist.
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
