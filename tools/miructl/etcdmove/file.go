package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// storageVersion is a key in etcd's bucket "meta".
const storageVersion = "storageVersion"

// newestMinor is that of the newest etcd 3 whose files are known to be read correctly. Files name theirs since 3.6.
const newestMinor = 7

// File is a snapshot from `etcdctl snapshot save` or an [Export], which may be compressed or in an archive.
type File struct {
	// Path may be "-" for Stdin.
	Path  string
	Stdin io.Reader
}

// fileError continues the name of a file.
type fileError struct{ error }

func inconsistent(cause any) error {
	return fileError{fmt.Errorf("has the right checksum, but its member's database was damaged (%v): take a snapshot of another member", cause)}
}

func (f File) read(ctx context.Context, terminal admin.Terminal, to *contents) error {
	name := f.Path
	if name == "-" {
		name = "standard input"
	}
	file, release, err := f.open(ctx, terminal)
	if err != nil {
		return fmt.Errorf("%s %w", name, err)
	}
	defer release()
	defer terminal.BeginStep("reading the source", -1, to.seen.Load)()
	err = guarded(func() error {
		db, err := openBolt(file, bolt.Options{ReadOnly: true, Timeout: time.Second})
		if err != nil {
			return fileError{fmt.Errorf("cannot be opened as a database: %w", err)}
		}
		defer db.Close()
		return db.View(func(tx *bolt.Tx) error { return readBuckets(ctx, tx, to) })
	})
	if errors.As(err, new(fileError)) {
		return fmt.Errorf("%s %w", name, err)
	}
	return err
}

// guarded survives a damaged page, at which bbolt panics or reads beyond its file.
func guarded(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = inconsistent(cause)
		}
	}()
	return read()
}

func readBuckets(ctx context.Context, tx *bolt.Tx, to *contents) error {
	changes, leases, meta := tx.Bucket([]byte(etcdfile.KeyBucket)), tx.Bucket([]byte(etcdfile.LeaseBucket)), tx.Bucket([]byte(etcdfile.MetaBucket))
	if changes == nil || leases == nil || meta == nil {
		return fileError{errors.New("is the database of another program than etcd")}
	}
	if version := meta.Get([]byte(storageVersion)); version != nil {
		var minor int
		if _, err := fmt.Sscanf(string(version), "3.%d", &minor); err != nil || minor > newestMinor {
			return fileError{fmt.Errorf("has the format of etcd %s, and this miructl knows up to 3.%d: import from the members", describe(version), newestMinor)}
		}
	}
	// A compaction can remove the latest change, if that is a deletion.
	to.Revision = 1
	for _, name := range []string{etcdfile.ScheduledCompaction, etcdfile.FinishedCompaction} {
		revision, _, _ := etcdfile.ParseChangeKey(meta.Get([]byte(name)))
		to.Revision = max(to.Revision, revision)
	}
	err := leases.ForEach(func(_, value []byte) error {
		var lease leasepb.Lease
		if err := proto.Unmarshal(value, &lease); err != nil {
			return inconsistent(err)
		}
		to.addLease(lease.ID, lease.TTL)
		return nil
	})
	if err != nil {
		return err
	}
	return readChanges(ctx, changes.Cursor(), to)
}

// readChanges begins with the newest change, so the first one of each key counts.
func readChanges(ctx context.Context, changes *bolt.Cursor, to *contents) error {
	met, err := newScratch()
	if err != nil {
		return err
	}
	defer met.close()
	later := etcdfile.ChangeKey(etcd.MaxRevision, 0)
	for key, value := changes.Last(); key != nil && ctx.Err() == nil; key, value = changes.Prev() {
		to.seen.Add(1)
		revision, deletion, ok := etcdfile.ParseChangeKey(key)
		kv := &mvccpb.KeyValue{}
		if !ok || string(key) >= string(later) || proto.Unmarshal(value, kv) != nil {
			return inconsistent(fmt.Sprintf("the change %.32x", key))
		}
		later, to.Revision = key, max(to.Revision, revision)
		// An export and etcdutl's --bump-revision raise the revision by a change without a key.
		if len(kv.Key) == 0 || met.bucket().Get(indexKey(kv.Key)) != nil {
			continue
		}
		if err := met.put(indexKey(kv.Key), []byte{1}); err != nil {
			return err
		}
		if deletion {
			continue
		}
		if kv.ModRevision != revision {
			return inconsistent("the revision of key " + describe(kv.Key))
		}
		if err := to.addKey(kv); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (File) changed(context.Context, *contents) (bool, error) { return false, nil }
