package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Load is a [replacement] with the records of an import. Like a restore, it slows down for the cluster's other clients.
type Load struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	Namespace *pdpb.Namespace
	// CheckClosed, unless it is nil, sees the keys when no client can change them. After an error they stay, and are served
	// again. It must be nil unless the namespace has all the records that it had when it last served.
	CheckClosed func(context.Context) error
	// Records gets the length of the history of the etcd that is replaced.
	Records func(historyMs uint64) backup.Records
	// Bytes is the size of the records, for the progress bar.
	Bytes int64
	// Patience is how long one batch is retried.
	Patience time.Duration
}

// ImportKey returns the key of a record that shows that an etcd holds nothing but the keys of an unfinished import. A [Load]
// writes it once the namespace is empty, and deletes it before any client can write. It lies above the etcd's records, so
// the next replacement deletes it last.
func ImportKey(namespace string) []byte {
	_, end := etcd.Prefix(keyspace.EtcdPrefix(namespace)).All()
	return end
}

// Run makes the records the only ones of the namespace.
func (l *Load) Run(ctx context.Context, kv *client.Client) error {
	// The gate keeps other writers out, so there is no need to look for existing keys.
	r := &Restore{
		Cluster: l.Cluster, Terminal: l.Terminal, Options: backup.RestoreOptions{Merge: true, Census: &backup.Census{}, Patience: l.Patience},
		source: restoreSource{bytes: l.Bytes},
	}
	steps := &replacement{
		Claim: admin.Claim{Cluster: l.Cluster, Record: l.Namespace}, terminal: l.Terminal, gates: kv,
		retries: bulk.Options{Patience: l.Patience}, to: access.NamespaceOf(l.Namespace), checkClosed: l.CheckClosed,
	}
	err := steps.run(ctx, func(ctx context.Context, epoch uint64) error {
		claim := &gatedPrefix{gate: &kvpb.Gate{Epoch: epoch}}
		if err := steps.write(ctx, claim, client.PutOp(ImportKey(l.Namespace.Name), nil)); err != nil {
			return err
		}
		r.source.contents = l.Records(steps.formerHead.HistoryMs)
		return r.writeKeys(ctx, backup.ThroughGate(kv, epoch))
	})
	switch err = exit.CauseOfStop(ctx, err); {
	case errors.Is(err, admin.ErrSuperseded):
		return exit.Negative(err)
	case err != nil && steps.marked:
		return exit.PartlyDone(fmt.Errorf("%w\nNamespace %s may refuse its clients until an import has finished. Run the command again.", err, l.Namespace.Name))
	}
	return err
}
