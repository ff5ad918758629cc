package etcdmove

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Import is one run of `miructl import etcd --namespace`. It reads and checks the whole source, and then replaces the
// namespace's records (B22). Clients are refused until all are there, so a run that is killed is simply repeated.
type Import struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	Namespace string
	// Replace allows a namespace that is not empty. Confirmed spares the question about that.
	Replace, Confirmed bool
	DryRun             bool
	IgnoreFreeSpace    bool
	// Patience is how long one batch is retried.
	Patience time.Duration
	// Shortfalls collects that the source has changed.
	Shortfalls exit.Shortfalls

	// checksClosed says that the namespace may have clients' writes until this run has closed it.
	checksClosed bool
}

// Moved is the result of an [Import] or [Export]. Its JSON names are a public interface.
type Moved struct {
	Summary
	DryRun bool `json:"dry_run"`
	// NewRevision is the revision with which the copy begins. Everything before it counts as compacted.
	NewRevision int64 `json:"new_revision,omitempty"`
	// SourceChanged says that a client has written to the source after the revision that was read.
	SourceChanged bool `json:"source_changed"`

	shortfall error
}

// Check fails if the copy may lack writes of the source.
func (m Moved) Check() error { return m.shortfall }

// Run imports a source.
func (r *Import) Run(ctx context.Context, from Source) (moved Moved, err error) {
	err = r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) (err error) {
		moved, err = r.run(ctx, newNamespace(r.Cluster, kv, r.Namespace), from)
		return err
	})
	return moved, err
}

func (r *Import) run(ctx context.Context, to namespace, from Source) (Moved, error) {
	keys, err := newStaged(to.keys)
	if err != nil {
		return Moved{}, nothingImported(ctx, err)
	}
	defer keys.changes.Close()
	read, status, err := r.prepare(ctx, to, from, keys)
	if err != nil {
		return Moved{}, nothingImported(ctx, err)
	}
	moved := Moved{Summary: read.Summary, DryRun: r.DryRun}
	if r.DryRun {
		return moved, nil
	}
	if !r.Shortfalls.Allowed {
		if _, err := checkSource(ctx, &r.Shortfalls, from, read, "nothing was imported", "stop its writers, and import again"); err != nil {
			return moved, err
		}
	}
	r.Terminal.Notef("writing %s and %s", plural.Of(read.Keys, "key"), plural.Of(read.Leases, "lease"))
	load := job.Load{
		Cluster: r.Cluster, Terminal: r.Terminal, Namespace: status.Namespace, Patience: r.Patience,
		Records: func(historyMs uint64) backup.Records { return keys.records(read, historyMs) }, Bytes: keys.bytes,
	}
	if r.checksClosed {
		load.CheckClosed = func(ctx context.Context) error {
			if err := checkEmpty(ctx, to); err != nil {
				return nothingImported(ctx, err)
			}
			return nil
		}
	}
	if err := load.Run(ctx, to.kv); err != nil {
		return moved, err
	}
	head, err := to.serving(ctx)
	if err != nil {
		return moved, exit.PartlyDone(fmt.Errorf("everything is imported, but the namespace does not answer: %w", exit.CauseOfStop(ctx, err)))
	}
	moved.NewRevision = head.Floor
	moved.SourceChanged, moved.shortfall = checkSource(ctx, &r.Shortfalls, from, read, "the copy may be outdated",
		"stop its writers, and import again with --replace")
	return moved, nil
}

func nothingImported(ctx context.Context, err error) error {
	return fmt.Errorf("nothing was imported: %w", exit.CauseOfStop(ctx, err))
}

// prepare reads the source. It checks the target before that to fail early, and after it because reading takes long.
func (r *Import) prepare(ctx context.Context, to namespace, from Source, keys *staged) (*contents, *pdpb.NamespaceStatus, error) {
	if _, err := r.checkTarget(ctx, to); err != nil {
		return nil, nil, err
	}
	if r.Replace && !r.Confirmed && !r.DryRun {
		r.Terminal.Notef("This deletes all keys and leases of namespace %s. Its clients are refused until the import has finished.", r.Namespace)
		if err := r.Terminal.Confirm("replace " + r.Namespace); err != nil {
			return nil, nil, err
		}
	}
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	read, err := readAll(ctx, r.Terminal, from, keys.add)
	if err != nil {
		return nil, nil, err
	}
	if err := keys.finish(read); err != nil {
		return nil, nil, err
	}
	status, err := r.checkTarget(ctx, to)
	if err != nil {
		return nil, nil, err
	}
	if quota := status.Namespace.Quota.GetStorageBytes(); quota > 0 && uint64(keys.bytes) > quota {
		return nil, nil, exit.Negative(fmt.Errorf("the keys take %s, and the namespace's quota is %s: "+
			"leave room for their history with miructl quota set --namespace %s --storage %dGiB",
			humanize.IBytes(uint64(keys.bytes)), humanize.IBytes(quota), r.Namespace, 2*keys.bytes>>30+1))
	}
	if !r.IgnoreFreeSpace {
		err = r.Cluster.CheckRoom(ctx, admin.Growth{Layout: access.NamespaceOf(status.Namespace), Bytes: keys.bytes - int64(status.Usage.GetStorageBytes())})
	}
	return read, status, err
}

func (r *Import) checkTarget(ctx context.Context, to namespace) (*pdpb.NamespaceStatus, error) {
	status, err := to.status(ctx)
	if err != nil {
		return nil, err
	}
	// This changes no gate. It fails if the user is no administrator, or the shard is down.
	if _, err := to.kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: access.NamespaceOf(status.Namespace).Prefix()}}); err != nil {
		return nil, err
	}
	switch {
	case r.Replace:
		return status, nil
	case status.Namespace.Restoring != 0:
		return status, r.checkMarked(ctx, to)
	}
	r.checksClosed = true
	return status, checkEmpty(ctx, to)
}

// checkMarked decides about a namespace that an unfinished command has closed. That may be an import before or after its
// check for emptiness, a restore, or a standby.
func (r *Import) checkMarked(ctx context.Context, to namespace) (err error) {
	if r.checksClosed, err = to.isAsServed(ctx); err != nil {
		return err
	}
	// If the check behind the gate refuses the import, it gives the namespace back to its clients.
	if r.checksClosed && !r.DryRun {
		return nil
	}
	if _, imported, err := to.kv.Get(ctx, job.ImportKey(to.name)); imported || err != nil {
		return err
	}
	return checkEmpty(ctx, to)
}

func checkEmpty(ctx context.Context, to namespace) error {
	content, err := to.firstContent(ctx)
	if err == nil && content != "" {
		err = exit.Negative(fmt.Errorf("namespace %s is not empty, but has %s: --replace deletes all that it has", to.name, content))
	}
	return err
}
