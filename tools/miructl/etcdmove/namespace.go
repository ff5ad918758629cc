package etcdmove

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// maxIndexKeys bounds the memory with which a namespace is read to 64 MiB.
const maxIndexKeys = 64 << 20 / etcdfile.IndexedKeyBytes

// namespace is an etcd of the cluster. As a [Source], it is read from a cut, because its leases have no revisions and its
// history may be trimmed meanwhile. Its keys then come in the order of their revisions.
type namespace struct {
	cluster *admin.Cluster
	kv      *client.Client
	name    string
	keys    etcd.Prefix
}

func newNamespace(cluster *admin.Cluster, kv *client.Client, name string) namespace {
	return namespace{cluster, kv, name, keyspace.EtcdPrefix(name)}
}

// status fails unless the namespace is an etcd. It may be one that is being replaced.
func (n namespace) status(ctx context.Context) (*pdpb.NamespaceStatus, error) {
	listed, err := n.cluster.ListNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	status := admin.FindNamespace(listed, n.name)
	switch record := status.GetNamespace(); {
	case record == nil:
		return nil, exit.Negative(fmt.Errorf("there is no namespace %s: see miructl namespace ls, or run miructl namespace create %[1]s --etcd", n.name))
	case record.Removing:
		return nil, exit.Negative(admin.BeingRemoved(record))
	case !record.Etcd:
		return nil, exit.Negative(fmt.Errorf("namespace %s is no etcd: an etcd comes from miructl namespace create NAME --etcd", n.name))
	}
	return status, nil
}

// serving returns the head, after any jump that was due (E4). Before that, clients may have seen a higher revision.
func (n namespace) serving(ctx context.Context) (etcd.Head, error) {
	status, err := n.status(ctx)
	if err != nil {
		return etcd.Head{}, err
	}
	if status.Namespace.Restoring != 0 {
		return etcd.Head{}, exit.Negative(admin.BeingRestored(status.Namespace))
	}
	if _, err := n.kv.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: n.name}); err != nil {
		return etcd.Head{}, err
	}
	return n.head(ctx)
}

func (n namespace) head(ctx context.Context) (etcd.Head, error) {
	for record, err := range n.kv.Scan(ctx, client.Range{Prefix: n.keys.Head(), Loose: true}) {
		if err != nil {
			return etcd.Head{}, err
		}
		return etcd.DecodeHead(record.Value)
	}
	return etcd.Head{}, etcd.NoHead
}

func (n namespace) read(ctx context.Context, terminal admin.Terminal, to *contents) error {
	return n.withState(ctx, terminal, to, func(state *etcdfile.State) error { return state.Visit(to.visitor()) })
}

// withState runs a function on the etcd's present state. It sets the revision and the progress of the contents.
func (n namespace) withState(ctx context.Context, terminal admin.Terminal, to *contents, use func(*etcdfile.State) error) error {
	before, err := n.serving(ctx)
	if err != nil {
		return err
	}
	cut, err := n.kv.CreateCut(ctx)
	if err != nil {
		return fmt.Errorf("take a consistent snapshot: %w", err)
	}
	defer func() { _ = n.kv.ReleaseCut(context.WithoutCancel(ctx), cut.Token) }() // It also expires by itself.
	// With the same era on both sides of the cut, no replacement was under way at that moment.
	after, err := n.serving(ctx)
	if err != nil {
		return err
	}
	if after.Era != before.Era {
		return fmt.Errorf("namespace %s was restored or recovered just now: try again", n.name)
	}
	defer terminal.BeginStep("reading a consistent snapshot of namespace "+n.name, -1, to.seen.Load)()
	state, err := etcdfile.Open(n.keys, func(start, end []byte, visit func(key, value []byte) error) error {
		for record, err := range n.kv.Scan(ctx, client.Range{Start: start, End: end, Cut: cut.Token}) {
			if err == nil {
				to.seen.Add(1)
				err = visit(record.Key, record.Value)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		to.Revision, state.IndexKeys = state.Head.Revision, maxIndexKeys
		err = use(state)
	}
	if errors.Is(err, etcd.ErrDamaged) {
		return fmt.Errorf("namespace %s: %w", n.name, err)
	}
	return err
}

func allKeys() etcd.Span { return etcd.Span{Key: []byte{0}, End: []byte{0}} }

func (n namespace) changed(ctx context.Context, read *contents) (bool, error) {
	if head, err := n.head(ctx); err != nil || head.Revision == read.Revision {
		return false, err
	}
	now := importer.KeysByLease{}
	start, end := n.keys.Entries(allKeys())
	for record, err := range n.kv.Scan(ctx, client.Range{Start: start, End: end, Loose: true}) {
		if err != nil {
			return false, err
		}
		switch entry, err := etcd.DecodeEntry(record.Value); {
		case err != nil:
			return false, err
		case !entry.Exists():
		case entry.At.Revision > read.Revision:
			return true, nil
		default:
			now[entry.Lease]++
		}
	}
	return now.DeletedSince(read.counted, func(id int64) (bool, error) {
		_, found, err := n.kv.Get(ctx, n.keys.Lease(id))
		return found, err
	})
}

// isAsServed reports whether a closed namespace still has the records that its clients have left. Only a command of etcd
// gives the head the right stamp (E3), and a replacement copies the head to the bare prefix before it deletes anything.
func (n namespace) isAsServed(ctx context.Context) (bool, error) {
	if _, copied, err := n.kv.Get(ctx, n.prefix()); copied || err != nil {
		return false, err
	}
	record, _, err := n.kv.Get(ctx, n.keys.Head())
	if err != nil {
		return false, err
	}
	head, damaged := etcd.DecodeHead(record.Value)
	return damaged == nil && head.Stamp.Version == record.Version, nil
}

func (n namespace) prefix() []byte { return keyspace.Namespace{Name: n.name}.Prefix() }

// firstContent describes something that a replacement would delete, or returns "". The history does not count.
func (n namespace) firstContent(ctx context.Context) (string, error) {
	start, end := n.keys.Entries(allKeys())
	for record, err := range n.kv.Scan(ctx, client.Range{Start: start, End: end, Loose: true}) {
		if err != nil {
			return "", err
		}
		if entry, damaged := etcd.DecodeEntry(record.Value); damaged != nil || entry.Exists() {
			return "the key " + describe(n.keys.KeyOfEntry(record.Key)), nil
		}
	}
	start, end = n.keys.Leases()
	first, last := n.keys.All()
	whole := n.prefix() // As a key, it holds a replacement's copy of the head.
	for _, r := range []client.Range{{Start: start, End: end}, {Start: append(n.prefix(), 0), End: first}, {Prefix: whole, Start: last}} {
		r.Limit, r.KeysOnly, r.Loose = 1, true, true
		for record, err := range n.kv.Scan(ctx, r) {
			if id, ok := n.keys.LeaseOf(record.Key); ok {
				return fmt.Sprintf("the lease %016x", uint64(id)), nil
			}
			return "the key " + describe(record.Key) + " of another protocol", err
		}
	}
	return "", nil
}
