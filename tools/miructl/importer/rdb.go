package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
)

// RDB is a Source that reads an RDB file.
type RDB struct {
	// Server is the program that loads the file if package rdb cannot decode it: redis-server, or a compatible one.
	Server string

	rdbInput
	database Database
}

// OpenRDB opens an RDB file or a pipe, or takes standard input for the path "-". Each may be gzipped.
func OpenRDB(ctx context.Context, path string, stdin io.Reader, database Database) (*RDB, error) {
	r := &RDB{database: database}
	if err := r.open(ctx, path, stdin); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Changed always reports false, because Redis replaces its file and never edits it.
func (*RDB) Changed(context.Context) (bool, error) { return false, nil }

// Read implements Source.
func (r *RDB) Read(ctx context.Context, prefix string, to *Dataset) error {
	if err := r.stage(ctx); err != nil {
		return err
	}
	reading := &rdbReading{source: r, ctx: ctx, to: to, database: -1}
	file := rdb.NewFile(reading, r.size)
	for e, err := range file.Entries() {
		switch {
		case err != nil:
			return r.named(err)
		case e.Kind == rdb.Library:
			to.addLibrary(r.database, e.Name, e.Source)
		case e.Kind == rdb.ModuleData:
			to.omitted.Add("data that a module keeps outside keys, such as search indexes", e.Module)
		case strings.HasPrefix(e.Name, prefix):
			if err := reading.readKey(file, e); err != nil {
				return err
			}
		}
	}
	to.leaveDatabase()
	to.omitUnknownRelease(map[string]string{"redis_version": file.RedisRelease, "valkey_version": file.ValkeyRelease})
	if file.HasKeyMetadata {
		to.omitted.Add("data that modules attach to ordinary keys", r.name)
	}
	warnAbout(file, to)
	return to.finishLibraries(r.database.Into.Namespace)
}

func warnAbout(file *rdb.File, to *Dataset) {
	if file.NewerVersion != "" {
		to.warn("the file's version, " + file.NewerVersion + ", is newer than this miructl; it was read because all its records are of known kinds")
	}
	if !file.Verified {
		to.warn("the file has no checksum, so damage may go unnoticed")
	}
}

// rdbReading is one call of RDB.Read.
type rdbReading struct {
	source *RDB
	ctx    context.Context
	to     *Dataset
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
	case e.Type == collection.Bitmap && !to.admitBitmap(e.Name):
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
		notAdded = b.addDecoded(element)
		return notAdded
	})
	switch kind, omitted := errors.AsType[uncarriable](err); {
	case omitted:
		r.to.omit(string(kind), e.Name)
	case errors.Is(err, rdb.ErrTooLarge):
		r.to.omit(fmt.Sprintf("%v with an element or a packed node over %d MiB", e.Type, rdb.MaxFileString>>20), e.Name)
	case notAdded != nil && !errors.As(err, new(scoreError)):
		return notAdded
	case err != nil:
		return r.source.named(err)
	default:
		return b.finish()
	}
	return nil
}

// scoreError holds a score that is no number. Its text continues the name of a file.
type scoreError string

func (s scoreError) Error() string {
	return fmt.Sprintf("is damaged, since it has the score %.40q: copy it again", string(s))
}

// addDecoded adds an element as package rdb has decoded it.
func (b *builder) addDecoded(e collection.Element) error {
	if b.piece.Type == collection.Hash && hasPassed(int64(e.FieldExpiry())) {
		return nil
	}
	words := make([]string, len(e))
	for i, word := range e {
		words[i] = string(word)
	}
	if b.piece.Type == collection.SortedSet && !normalizeScore(words) {
		return scoreError(words[1])
	}
	return b.add(words...)
}
