package etcdmove

import (
	"crypto/sha256"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"

	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	pageBytes     = 4096
	scratchBucket = "index"
	// maxDirtyBytes bounds the pages that a [scratch] holds in memory.
	maxDirtyBytes = 32 << 20
)

// scratch is a temporary bbolt database. It serves as a map that need not fit into memory. Its keys come from [indexKey].
type scratch struct {
	file *bulk.Spool
	db   *bolt.DB
	tx   *bolt.Tx
	// dirty estimates the memory of tx, as if each write changed a page of its own.
	dirty int
}

func newScratch() (_ *scratch, err error) {
	s := &scratch{}
	if s.file, err = bulk.NewSpool(); err != nil {
		return nil, temporaryError(err)
	}
	s.db, err = openBolt(s.file.File(), bolt.Options{
		PageSize: pageBytes, NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
	})
	if err == nil {
		s.tx, err = s.db.Begin(true)
	}
	if err == nil {
		_, err = s.tx.CreateBucket([]byte(scratchBucket))
	}
	if err != nil {
		s.close()
		return nil, temporaryError(err)
	}
	return s, nil
}

// openBolt opens a file that may have no name any more. Closing the result closes the file.
func openBolt(file *os.File, options bolt.Options) (*bolt.DB, error) {
	options.OpenFile = func(string, int, os.FileMode) (*os.File, error) { return file, nil }
	return bolt.Open(file.Name(), 0o600, &options)
}

func (s *scratch) close() {
	if s.tx != nil {
		_ = s.tx.Rollback()
	}
	if s.db != nil {
		s.db.Close()
	}
	s.file.Close()
}

// bucket returns the map for reading. It and its values are valid until the next write.
func (s *scratch) bucket() *bolt.Bucket { return s.tx.Bucket([]byte(scratchBucket)) }

// put keeps the value.
func (s *scratch) put(key, value []byte) error {
	if err := s.bucket().Put(key, value); err != nil {
		return temporaryError(err)
	}
	s.dirty += pageBytes + 4*len(key) + len(value) // A page holds up to four keys, however long they are.
	if s.dirty < maxDirtyBytes {
		return nil
	}
	return s.commit()
}

func (s *scratch) commit() (err error) {
	if err = s.tx.Commit(); err == nil {
		s.tx, err = s.db.Begin(true)
	}
	s.dirty = 0
	return temporaryError(err)
}

// indexKey shortens a key that is too long for a namespace, because etcd's keys can exceed bbolt's limit.
func indexKey(key []byte) []byte {
	if len(key) <= etcd.MaxKey {
		return key
	}
	sum := sha256.Sum256(key)
	return append(key[:etcd.MaxKey:etcd.MaxKey], sum[:]...)
}

func temporaryError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("a temporary file: %w; set TMPDIR to a directory with enough space", err)
}
