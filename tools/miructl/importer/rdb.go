package importer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
)

// RDB is a Source that reads an RDB file.
type RDB struct {
	// Server is the program that loads the file if package rdb cannot decode it: redis-server, or a compatible one.
	Server string

	file     *os.File
	size     int64
	database Database
	// reached is how far the file has been read, for the progress bar.
	reached atomic.Int64
}

// OpenRDB opens an RDB file, and reads nothing yet.
func OpenRDB(path string, database Database) (*RDB, error) {
	// Opening a pipe would wait for its writer.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: name the RDB file itself, such as dump.rdb", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, err
	}
	return &RDB{file: file, size: info.Size(), database: database}, nil
}

// Changed always reports false, because Redis replaces its file and never edits it.
func (*RDB) Changed(context.Context) (bool, error) { return false, nil }

// Close implements Source.
func (r *RDB) Close() { r.file.Close() }

// Read implements Source.
func (r *RDB) Read(ctx context.Context, prefix string, to *Snapshot) error {
	reading := &rdbReading{source: r, ctx: ctx, to: to, database: -1}
	file := rdb.NewFile(reading, r.size)
	for e, err := range file.Entries() {
		switch {
		case err != nil:
			return r.named(err)
		case e.Kind == rdb.Library:
			to.omitted.Add(omittedLibrary, e.Name)
		case e.Kind == rdb.ModuleData:
			to.warn("the file has data that modules keep outside keys, such as search indexes: it is not copied")
		case strings.HasPrefix(e.Name, prefix):
			if err := reading.readKey(file, e); err != nil {
				return err
			}
		}
	}
	to.leaveDatabase()
	to.warn(versionWarning(map[string]string{"redis_version": file.RedisRelease, "valkey_version": file.ValkeyRelease}))
	if !file.Verified {
		to.warn("the file has no checksum, so damage may go unnoticed")
	}
	return nil
}

func (r *RDB) named(err error) error { return fmt.Errorf("%s %w", r.file.Name(), err) }

// rdbReading is one call of RDB.Read.
type rdbReading struct {
	source *RDB
	ctx    context.Context
	to     *Snapshot
	// database is the number of the last key's database, and fate what becomes of its keys.
	database int
	fate     fate
}

// ReadAt implements io.ReaderAt. It lets the progress advance, and an interrupt end the reading, within a large key.
func (r *rdbReading) ReadAt(b []byte, at int64) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	r.source.reached.Store(max(r.source.reached.Load(), at+int64(len(b))))
	return r.source.file.ReadAt(b, at)
}

func (r *rdbReading) readKey(file *rdb.File, e rdb.Entry) error {
	to := r.to
	if e.Database != r.database {
		to.leaveDatabase()
		r.database, r.fate = e.Database, to.enterDatabase(r.source.database, e.Database)
	}
	e.ExpiryMs = min(e.ExpiryMs, command.MaxTime)
	switch {
	case r.fate == ignoredDatabase:
	case hasPassed(e.ExpiryMs):
		to.Expired++
	case r.fate == omittedDatabase:
		to.omitOfDatabase(e.Database, e.Name)
	case to.omitIfReserved(e.Name):
	case e.Kind == rdb.ModuleKey:
		to.omit("key of type "+e.Module, e.Name)
	case !to.admit(e.Name, 0):
	case e.Type == collection.String:
		return r.readString(file, e)
	default:
		return r.readCollection(file, e)
	}
	return nil
}

func hasPassed(expiryMs int64) bool { return expiryMs != 0 && expiryMs <= time.Now().UnixMilli() }

func (r *rdbReading) readString(file *rdb.File, e rdb.Entry) error {
	var value []byte
	err := file.ReadValue(func(words collection.Element) error {
		value = words[0]
		return nil
	})
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		r.to.omit(omittedValue, e.Name)
		return nil
	case err != nil:
		return r.source.named(err)
	}
	return r.to.add(entry{Key: []byte(e.Name), Value: value, ExpiryMs: e.ExpiryMs})
}

func (r *rdbReading) readCollection(file *rdb.File, e rdb.Entry) error {
	b := r.to.begin(e.Name, e.Type, e.ExpiryMs)
	var notAdded error
	err := file.ReadValue(func(element collection.Element) error {
		notAdded = r.addElement(b, element)
		return notAdded
	})
	switch kind, omitted := errors.AsType[uncarriable](err); {
	case omitted:
		r.to.omit(string(kind), e.Name)
	case errors.Is(err, rdb.ErrTooLarge):
		r.to.omit(fmt.Sprintf("%v with an element or a packed node over %d MiB", e.Type, rdb.MaxFileString>>20), e.Name)
	case notAdded != nil:
		return notAdded
	case err != nil:
		return r.source.named(err)
	default:
		return b.finish()
	}
	return nil
}

func (r *rdbReading) addElement(b *builder, e collection.Element) error {
	if b.piece.Type == collection.Hash && hasPassed(int64(e.FieldExpiry())) {
		return nil
	}
	words := make([]string, len(e))
	for i, word := range e {
		words[i] = string(word)
	}
	if b.piece.Type == collection.SortedSet && !normalizeScore(words) {
		return r.source.named(fmt.Errorf("is damaged, since it has the score %.40q: copy it again", words[1]))
	}
	return b.add(words...)
}
