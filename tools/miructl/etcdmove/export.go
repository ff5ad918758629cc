package etcdmove

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// exportJump is how far an export raises the revision. Clients may see later revisions of the namespace before they
	// move, and this covers twelve days of 1,000 writes a second.
	exportJump = 1 << 30
	// etcdQuotaBytes is the default of etcd's --quota-backend-bytes.
	etcdQuotaBytes = 2 << 30
)

// Export is one run of `miructl export etcd`.
type Export struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	Namespace string
	// Path must not exist. The file gets this name only when it is complete.
	Path string
	// Shortfalls collects that the namespace has changed.
	Shortfalls exit.Shortfalls
}

// Run writes the snapshot file.
func (r *Export) Run(ctx context.Context) (moved Moved, err error) {
	err = r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) (err error) {
		moved, err = r.run(ctx, newNamespace(r.Cluster, kv, r.Namespace))
		return err
	})
	if err != nil {
		return moved, fmt.Errorf("nothing was exported: %w", exit.CauseOfStop(ctx, err))
	}
	return moved, nil
}

func (r *Export) run(ctx context.Context, from Source) (Moved, error) {
	if err := r.checkPath(); err != nil {
		return Moved{}, err
	}
	// Creating the file first shows a wrong directory before the keys are read.
	file, err := os.CreateTemp(filepath.Dir(r.Path), filepath.Base(r.Path)+".*.part")
	if err != nil {
		return Moved{}, fmt.Errorf("cannot create %s: %w", r.Path, withoutPath(err))
	}
	defer os.Remove(file.Name())
	defer file.Close()
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	db, err := newScratch(keyBucket, leaseBucket, metaBucket)
	if err != nil {
		return Moved{}, err
	}
	defer db.close()
	read, err := r.fill(ctx, from, db)
	if err != nil {
		return Moved{}, err
	}
	moved := Moved{Summary: read.Summary, NewRevision: read.Revision + exportJump}
	if err := r.save(ctx, db, file); err != nil {
		return moved, err
	}
	moved.SourceChanged, moved.shortfall = checkSource(ctx, &r.Shortfalls, from, read, r.Path+" may be outdated",
		"stop its writers, and export into a new file")
	return moved, nil
}

func (r *Export) checkPath() error {
	if _, err := os.Lstat(r.Path); err == nil {
		return exit.Negative(fmt.Errorf("%s exists already: name a new file", r.Path))
	}
	return nil
}

// fill names no storage version, so that every etcd takes the file for one that it can read.
func (r *Export) fill(ctx context.Context, from Source, db *scratch) (*contents, error) {
	var sub int64
	read, err := readAll(ctx, r.Terminal, from, func(kv *mvccpb.KeyValue) error {
		value, err := proto.Marshal(kv)
		sub++
		return errors.Join(err, db.put(keyBucket, changeKey(kv.ModRevision, sub), value))
	})
	if err != nil {
		return nil, err
	}
	for id, ttl := range read.ttls {
		value, err := proto.Marshal(&leasepb.Lease{ID: id, TTL: ttl})
		if err := errors.Join(err, db.put(leaseBucket, binary.BigEndian.AppendUint64(nil, uint64(id)), value)); err != nil {
			return nil, err
		}
	}
	revision := read.Revision + exportJump
	last := changeKey(revision, 0)
	for _, compaction := range []string{scheduledCompaction, finishedCompaction} {
		if err := db.put(metaBucket, []byte(compaction), last); err != nil {
			return nil, err
		}
	}
	// etcdutl takes the revision from the changes alone, so add the deletion of no key.
	return read, db.put(keyBucket, append(changeKey(revision, 0), deletionMark), []byte{})
}

func (r *Export) save(ctx context.Context, db *scratch, file *os.File) error {
	pages, err := db.pages()
	if err != nil {
		return err
	}
	if pages.Size() > etcdQuotaBytes/2 {
		r.Terminal.Warnf("the database has %s, and etcd refuses writes above %s: start it with a higher --quota-backend-bytes",
			humanize.IBytes(uint64(pages.Size())), humanize.IBytes(etcdQuotaBytes))
	}
	var done counter
	r.Terminal.Notef("writing %s", r.Path)
	defer r.Terminal.ShowBytes(pages.Size(), done.Load)()
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(file, hash, &done), bulk.Interruptible(ctx, pages)); err != nil {
		return err
	}
	_, err = file.Write(hash.Sum(nil))
	if err := errors.Join(err, file.Sync(), file.Close(), r.checkPath()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), r.Path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(r.Path))
}
