package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/partition"
)

func headOfEtcd(namespace string) []byte { return etcd.Prefix(keyspace.EtcdPrefix(namespace)).Head() }

// jumpRolledBack makes the etcds of each shard jump that has been rolled back since the last delta, because they may not
// know it (E3). It runs before the new chain begins, so a process that is killed leaves it to the next. An etcd that refuses
// must not stop the backup.
func (p *backupProcess) jumpRolledBack(ctx context.Context, cut client.Cut, attached Attachments) error {
	etcds := attached.etcds()
	if len(etcds) == 0 || p.jumpedAfter == p.head.link {
		return nil
	}
	spans, err := delta.Spans(p.head.positions(), cut.Positions)
	if err != nil {
		return err
	}
	var rolledBack []partition.Range
	for _, span := range spans {
		_, err := p.from.CutChanges(ctx, cut.Token, span.Next)
		switch why := reasonOfGap(err); {
		case lineage.SaysRolledBack(why):
			rolledBack = append(rolledBack, partition.Range{First: partition.Hash(span.Next.Range.First), Last: partition.Hash(span.Next.Range.Last)})
		case why == "" && err != nil:
			return err
		}
	}
	for _, name := range etcds {
		hash := partition.Of(headOfEtcd(name))
		if !slices.ContainsFunc(rolledBack, func(r partition.Range) bool { return r.Contains(hash) }) {
			continue
		}
		if got, err := p.from.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: name, Jump: true}); err != nil {
			p.options.Warn(fmt.Sprintf("the etcd in namespace %s was rolled back, and may repeat revisions: run miructl namespace jump %[1]s (%v)", name, err))
		} else {
			p.options.Warn(fmt.Sprintf("the etcd in namespace %s was rolled back, so it has jumped to revision %d", name, got.Revision))
		}
	}
	p.jumpedAfter = p.head.link
	return ctx.Err()
}

// etcds names those that serve.
func (a Attachments) etcds() (names []string) {
	for _, n := range a.namespaces() {
		if access.ServesEtcd(n) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
