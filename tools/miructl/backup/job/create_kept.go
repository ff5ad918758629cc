package job

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// A kept copy is replica data that a store retains but no longer serves. It is read page by page through the
// placement driver. keptPageTimeout is how long one page is retried, which is enough for a failover of the driver.
const keptPageTimeout = time.Minute

// SaveKept is one run of `miructl kept backup`. It turns a kept copy into a backup.
type SaveKept struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	// Store and Name identify the kept copy to back up.
	Store uint64
	Name  string
	To    backup.Location
	// Options has the user's choices and the number of shards. Run adds the cluster's ID and its namespaces.
	Options backup.Options

	pd         *pdclient.Client
	incomplete bool
	hidden     map[string]uint64
}

// Run writes the backup.
func (b *SaveKept) Run(ctx context.Context) (_ Created, err error) {
	if err := b.describeOrigin(ctx); err != nil {
		return Created{}, err
	}
	if b.pd, err = b.Cluster.FindPD(ctx); err != nil {
		return Created{}, err
	}
	defer b.pd.Close()
	b.Options.Lacks = func(context.Context) []backup.Lack {
		if !b.incomplete {
			return nil
		}
		return []backup.Lack{{Keys: true, Text: "the backup lacks the unreadable parts of a kept copy"}}
	}
	var p bulk.Progress
	begin := time.Now()
	finish := b.Terminal.ShowKeys("", -1, p.Records.Load)
	records := func(yield func(*kvpb.Record, error) bool) { b.records(ctx, yield) }
	m, err := backup.CreateFrom(ctx, records, b.To, b.Options, &p)
	finish()
	if err != nil {
		return Created{}, noBackupMade(&p, err)
	}
	return Created{Summary: summarize(b.To, m, b.Options.Attachments), Seconds: time.Since(begin).Seconds()}, nil
}

// Incomplete reports whether Run could read only a part of the kept copy. The backup then lacks the rest.
func (b *SaveKept) Incomplete() bool { return b.incomplete }

// Hidden counts the values that Run left out because their keys had another value too. The map's keys name the kept
// replicas inside the directory that hold them.
func (b *SaveKept) Hidden() map[string]uint64 { return b.hidden }

// describeOrigin adds the cluster's ID and its namespaces to the backup's options.
func (b *SaveKept) describeOrigin(ctx context.Context) error {
	namespaces, err := saveNamespaces(ctx, b.Cluster)
	if err != nil {
		return err
	}
	if namespaces != nil {
		b.Options.Attachments = backup.Attachments{backup.NamespacesAttachment: namespaces}
	}
	return b.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return b.Cluster.Explain(err)
		}
		b.Options.Cluster = ident.ClusterID(status.Cluster).String()
		return nil
	})
}

// records yields each record of the kept copy. It fetches one page at a time.
func (b *SaveKept) records(ctx context.Context, yield func(*kvpb.Record, error) bool) {
	b.hidden = map[string]uint64{}
	for from := new(pdpb.KeptCursor); from != nil; {
		ctx, cancel := context.WithTimeout(ctx, max(keptPageTimeout, b.Cluster.Timeout))
		page, err := b.pd.Placement().ReadKeptCopy(ctx, &pdpb.ReadKeptCopyRequest{Store: b.Store, Name: b.Name, From: from})
		cancel()
		if err != nil {
			yield(nil, b.Cluster.Explain(err))
			return
		}
		for _, key := range page.Incomplete {
			b.Terminal.Warnf("data is left out at or behind key %.80q, because the copy is damaged there or had loaded only a part of that key", key)
			b.incomplete = true
		}
		for name, values := range page.Hidden {
			b.hidden[name] += values
		}
		for _, r := range page.Records {
			if !yield(&kvpb.Record{Key: r.Key, Value: r.Value, Version: r.Version, ExpiryMs: r.ExpiryMs, Type: kvpb.ValueType(r.Type)}, nil) {
				return
			}
		}
		from = page.Next
	}
}
