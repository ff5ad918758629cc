package exporter

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/router/client"
)

// Outcome counts what happened to the keys of an export. Kept counts the keys that already existed in the target and
// were left unchanged. ExpiredSince counts the keys that expired before they could be written.
type Outcome struct {
	Written      int64 `json:"written"`
	Kept         int64 `json:"kept"`
	ExpiredSince int64 `json:"expired_since"`
	// WrittenLibraries and KeptLibraries are like Written and Kept, for libraries of functions.
	WrittenLibraries int64 `json:"written_libraries,omitempty"`
	KeptLibraries    int64 `json:"kept_libraries,omitempty"`
	// DifferentLibraries names the kept libraries whose code is not the namespace's.
	DifferentLibraries []string `json:"different_libraries,omitempty"`
	// UncheckedLibraries counts the kept libraries whose code the Redis user may not read.
	UncheckedLibraries int64 `json:"unchecked_libraries,omitempty"`
	// SurplusLibraries counts the libraries that only the target has. They may belong to another application.
	SurplusLibraries int64 `json:"surplus_libraries,omitempty"`
}

// writer sends a dataset to the target Redis in batches. Each key appears there whole or not at all. A batch has
// three steps:
//
//  1. Add elements to collections, which have temporary names. A large collection needs many batches.
//  2. Check that all those commands succeeded, and that no temporary key can have been deleted meanwhile. A deleted
//     key would have been created again without its first elements.
//  3. Create each finished key with one command: SET for a string, or RENAME for a collection. Unless overwriting is
//     allowed, SET NX and RENAMENX protect existing keys.
//
// Step 2 checks that Redis has evicted nothing, and that the Redis key ownerKey still holds this export's marker. A
// FLUSHDB would delete the marker. Another export would overwrite the marker before it deletes temporary keys.
type writer struct {
	Outcome
	from      *Dataset
	conn      *redis.Conn
	overwrite bool
	done      *atomic.Int64

	// prefix is unique to this export, and begins the names of its temporary keys in Redis. It is also the value of
	// the marker (ownerKey) that shows which export is writing to a database.
	prefix   string
	database int        // the target's database that this export has marked as in use, or noDatabase
	info     serverInfo // the latest reply to INFO from the target Redis

	// This group of fields holds the next batch for the target Redis. "building" queues the commands that add
	// elements to collections. Each collection has a temporary name until it is complete.
	building redis.Pipeliner
	// builtFor[i] is the key that the i-th queued command belongs to. If the command fails, the error names that key.
	builtFor [][]byte
	ready    []readyKey
	bytes    int64
}

const noDatabase = -1

// readyKey is a key that needs only one more command to appear in Redis under its real name. That command is SET for
// a string, or RENAME for a collection that was built under a temporary name.
type readyKey struct {
	entry
	name      []byte
	temporary string // A collection is written under this temporary name, and is renamed once it is complete.
}

// Write writes a dataset to the target Redis. To show progress, it adds the processed keys and collection elements
// to the counter "done". The returned counts are valid even after an error.
func (t *Target) Write(ctx context.Context, s *Dataset, overwrite bool, done *atomic.Int64) (Outcome, error) {
	w := &writer{from: s, overwrite: overwrite, done: done, prefix: temporaryPrefix + rand.Text()[:12] + ":", database: noDatabase}
	err := t.withConn(func(conn *redis.Conn) error {
		w.conn, w.building = conn, conn.Pipeline()
		err := w.writeAll(ctx)
		cleanup := context.WithoutCancel(ctx)
		if err != nil && w.database != noDatabase {
			// Delete the unfinished collections, which still have temporary names. If this fails, the next export
			// deletes them.
			_ = w.removeTemporary(cleanup, w.prefix)
		}
		return cmp.Or(err, w.release(cleanup))
	})
	return w.Outcome, err
}

func (w *writer) writeAll(ctx context.Context) (err error) {
	if w.info, err = readInfo(ctx, w.conn); err != nil {
		return err
	}
	for e, err := range w.from.entries() {
		if err != nil {
			return err
		}
		database, name, inDatabase := w.from.source.Namespace.Split(e.Key)
		if e.Omitted != "" || !inDatabase {
			continue
		}
		if err := w.acquire(ctx, database); err != nil {
			return err
		}
		if err := w.add(ctx, readyKey{entry: e, name: name}); err != nil {
			return err
		}
		w.done.Add(1)
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	return w.writeLibraries(ctx)
}

// acquire selects a database of the target Redis, and marks it as in use by setting ownerKey. If an earlier export
// was killed, its temporary keys may still be in the database. acquire removes them.
func (w *writer) acquire(ctx context.Context, database int) error {
	if database == w.database {
		return nil
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	if err := w.release(ctx); err != nil {
		return err
	}
	if err := w.checkMemory(batchBytes); err != nil {
		return err
	}
	if err := w.conn.Select(ctx, database).Err(); err != nil {
		return classify(err)
	}
	w.database = database
	if err := w.conn.Set(ctx, ownerKey, w.prefix, 0).Err(); err != nil {
		return classify(err)
	}
	return w.removeTemporary(ctx, temporaryPrefix)
}

func (w *writer) release(ctx context.Context) error {
	if w.database == noDatabase {
		return nil
	}
	if err := w.checkOwner(ctx); err != nil {
		return err
	}
	return classify(w.conn.Unlink(ctx, ownerKey).Err())
}

func (w *writer) removeTemporary(ctx context.Context, prefix string) error {
	keys, pipe := w.conn.Scan(ctx, 0, prefix+"*", scanCount).Iterator(), w.conn.Pipeline()
	// Queue all deletions in one pipeline. It cannot grow large, because an export leaves at most one batch of
	// temporary keys behind.
	for key := range keys.Vals(ctx) {
		if key != ownerKey {
			pipe.Unlink(ctx, key)
		}
	}
	_, err := pipe.Exec(ctx)
	return classify(cmp.Or(keys.Err(), err))
}

func (w *writer) add(ctx context.Context, k readyKey) error {
	skipped, err := w.skip(ctx, k)
	if skipped || err != nil {
		w.done.Add(k.Elements)
		return err
	}
	if k.Type != client.TypeString {
		k.temporary = w.prefix + strconv.FormatInt(k.At, 10)
		if err := w.build(ctx, k); err != nil {
			return err
		}
	}
	w.ready = append(w.ready, k)
	w.bytes += int64(len(k.name) + len(k.Value) + 2*argumentBytes)
	return w.flushIfFull(ctx)
}

// skip reports whether the export can leave a key out, and if so counts the key in w.Outcome. An expired key is
// always left out. A large key is also left out if it exists in the target Redis and must not be overwritten. For a
// small key, asking EXISTS would cost more than sending the key in vain.
func (w *writer) skip(ctx context.Context, k readyKey) (bool, error) {
	if passed(k.ExpiryMs, time.Now()) {
		w.ExpiredSince++
		return true, nil
	}
	if w.overwrite || k.Bytes+k.Elements*argumentBytes < batchBytes {
		return false, nil
	}
	existing, err := w.conn.Exists(ctx, string(k.name)).Result()
	w.Kept += existing
	return existing > 0, classify(err)
}

func (w *writer) build(ctx context.Context, k readyKey) error {
	b := builder{key: k.temporary, send: func(args ...any) {
		w.building.Do(ctx, args...)
		w.builtFor = append(w.builtFor, k.name)
		for _, arg := range args {
			word, _ := arg.([]byte)
			w.bytes += int64(len(word) + argumentBytes)
		}
	}}
	passes, err := b.passes(k.Type)
	if err != nil {
		return err
	}
	for i, pass := range passes {
		for p, err := range w.from.pieces.Pieces(k.At) {
			if err != nil {
				return spoolError(err)
			}
			if err := w.flushIfFull(ctx); err != nil {
				return err
			}
			pass(p)
			if i == len(passes)-1 {
				w.done.Add(int64(len(p.Elements)))
			}
		}
	}
	if k.ExpiryMs != 0 {
		b.send("pexpireat", b.key, k.ExpiryMs)
	}
	return nil
}

func (w *writer) flushIfFull(ctx context.Context) error {
	if w.bytes < batchBytes {
		return nil
	}
	return w.flush(ctx)
}

func (w *writer) flush(ctx context.Context) error {
	if w.bytes == 0 {
		return nil
	}
	if err := cmp.Or(ctx.Err(), w.checkMemory(w.bytes)); err != nil {
		return err
	}
	replies, err := w.building.Exec(ctx)
	for i, reply := range replies {
		if reply.Err() != nil {
			return w.keyError(w.builtFor[i], reply.Err())
		}
	}
	if err != nil {
		return classify(err)
	}
	if err := cmp.Or(w.checkEvictions(ctx), w.checkOwner(ctx)); err != nil {
		return err
	}
	if err := w.publish(ctx); err != nil {
		return err
	}
	w.builtFor, w.ready, w.bytes = nil, nil, 0
	return w.checkEvictions(ctx)
}

func (w *writer) checkMemory(bytes int64) error {
	if w.info.wouldEvict(bytes) {
		return errors.New("it is almost full, and would evict keys: raise its maxmemory")
	}
	return nil
}

func (w *writer) checkEvictions(ctx context.Context) (err error) {
	before := w.info.number("evicted_keys")
	if w.info, err = readInfo(ctx, w.conn); err != nil {
		return err
	}
	if w.info.number("evicted_keys") > before {
		return errors.New("it has evicted keys: raise its maxmemory")
	}
	return nil
}

func (w *writer) checkOwner(ctx context.Context) error {
	owner, err := w.conn.Get(ctx, ownerKey).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		return classify(err)
	}
	if owner != w.prefix {
		return fmt.Errorf("its database %d was flushed, or another export writes to it: run one at a time", w.database)
	}
	return nil
}

func (w *writer) publish(ctx context.Context) (failed error) {
	pipe, replies := w.conn.Pipeline(), make([]*redis.Cmd, len(w.ready))
	for i, k := range w.ready {
		replies[i] = pipe.Do(ctx, k.command(w.overwrite)...)
	}
	_, _ = pipe.Exec(ctx) // Errors are checked below, for each reply separately.
	for i, k := range w.ready {
		switch reply, err := replies[i].Result(); {
		case reply == "OK" || reply == int64(1):
			w.Written++
		case errors.Is(err, redis.Nil):
			w.Kept++
		case reply == int64(0):
			w.Kept++
			pipe.Unlink(ctx, k.temporary)
		case redis.HasErrorPrefix(err, "no such key") && (k.Elements == 0 || k.expiresBy(time.Now().Add(clockTolerance))):
			w.ExpiredSince++
		case failed == nil:
			failed = w.keyError(k.name, cmp.Or(err, fmt.Errorf("unexpected reply %v", reply)))
		}
	}
	_, err := pipe.Exec(ctx)
	return cmp.Or(failed, classify(err))
}

func (w *writer) keyError(name []byte, err error) error {
	return fmt.Errorf("write %s: %w", describeKey(w.database, name), classify(err))
}

// command returns the SET or RENAME command that creates the key under its final name.
func (k readyKey) command(overwrite bool) []any {
	switch {
	case k.Type != client.TypeString && overwrite:
		return []any{"rename", k.temporary, k.name}
	case k.Type != client.TypeString:
		return []any{"renamenx", k.temporary, k.name}
	}
	args := []any{"set", k.name, k.Value}
	if k.ExpiryMs != 0 {
		args = append(args, "pxat", k.ExpiryMs)
	}
	if !overwrite {
		args = append(args, "nx")
	}
	return args
}
