package etcdmove

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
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

func (r *Export) run(ctx context.Context, from namespace) (Moved, error) {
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
	read, err := readAll(ctx, r.Terminal, savedNamespace{from, file}, func(*mvccpb.KeyValue) error { return nil })
	if err != nil {
		return Moved{}, err
	}
	moved := Moved{Summary: read.Summary, NewRevision: read.Revision + exportJump}
	if err := r.publish(file); err != nil {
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

// savedNamespace is a [Source] that writes its snapshot while it is read.
type savedNamespace struct {
	namespace

	file *os.File
}

func (n savedNamespace) read(ctx context.Context, terminal admin.Terminal, to *contents) error {
	return n.withState(ctx, terminal, to, func(state *etcdfile.State) error {
		if size := state.FileBytes(); size > etcdQuotaBytes/2 {
			terminal.Warnf("the database has %s, and etcd refuses writes above %s: start it with a higher --quota-backend-bytes",
				humanize.IBytes(uint64(size)), humanize.IBytes(etcdQuotaBytes))
		}
		out := bufio.NewWriterSize(n.file, 1<<20)
		if err := state.Save(out, state.Head.Revision+exportJump, new(to.visitor())); err != nil {
			return err
		}
		return out.Flush()
	})
}

func (r *Export) publish(file *os.File) error {
	if err := errors.Join(file.Sync(), file.Close(), r.checkPath()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), r.Path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(r.Path))
}
