package job

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// A kept copy is replica data that a store retains but no longer serves. It is read page by page through the
// placement driver. keptPageTimeout is how long one page is retried, which is enough for a failover of the driver.
const keptPageTimeout = time.Minute

// KeptPages are the pages of a kept copy, in their order. They end after an error.
type KeptPages = iter.Seq2[*pdpb.ReadKeptCopyResponse, error]

// SaveKept is one run of `miructl kept backup`. It turns a kept copy into a backup.
type SaveKept struct {
	Terminal admin.Terminal
	To       backup.Location
	// Options has the user's choices and the number of shards. The run adds the cluster's ID and its namespaces.
	Options backup.Options

	incomplete bool
	hidden     map[string]uint64
}

// FromCluster writes the backup of a copy that a running store keeps.
func (b *SaveKept) FromCluster(ctx context.Context, c *admin.Cluster, store uint64, name string) (Created, error) {
	if err := b.describeOrigin(ctx, c); err != nil {
		return Created{}, err
	}
	pd, err := c.FindPD(ctx)
	if err != nil {
		return Created{}, err
	}
	defer pd.Close()
	return b.write(ctx, nil, func(yield func(*pdpb.ReadKeptCopyResponse, error) bool) {
		for from := new(pdpb.KeptCursor); from != nil; {
			ctx, cancel := context.WithTimeout(ctx, max(keptPageTimeout, c.Timeout))
			page, err := pd.Placement().ReadKeptCopy(ctx, &pdpb.ReadKeptCopyRequest{Store: store, Name: name, From: from})
			cancel()
			if err != nil {
				yield(nil, c.Explain(err))
				return
			}
			if !yield(page, nil) {
				return
			}
			from = page.Next
		}
	})
}

// FromStopped writes the backup of a stopped store. It needs no cluster.
func (b *SaveKept) FromStopped(ctx context.Context, store *pdpb.StoppedStore, pages KeptPages) (Created, error) {
	b.Options.Cluster = ident.ClusterID(store.Cluster).String()
	if proto.Size(store.Namespaces) > 0 {
		namespaces, err := accessfile.Encode(store.Namespaces)
		if err != nil {
			return Created{}, err
		}
		b.Options.Attachments = backup.Attachments{backup.NamespacesAttachment: namespaces}
	}
	return b.write(ctx, store.Lacks, pages)
}

// Incomplete reports whether only a part of the copy's pages could be read. The backup then lacks the rest.
func (b *SaveKept) Incomplete() bool { return b.incomplete }

// Hidden counts the values that were left out because their keys had another value too. The map's keys name the kept
// replicas inside the directory that hold them.
func (b *SaveKept) Hidden() map[string]uint64 { return b.hidden }

// describeOrigin adds the cluster's ID and its namespaces to the backup's options.
func (b *SaveKept) describeOrigin(ctx context.Context, c *admin.Cluster) error {
	namespaces, err := saveNamespaces(ctx, c)
	if err != nil {
		return err
	}
	if namespaces != nil {
		b.Options.Attachments = backup.Attachments{backup.NamespacesAttachment: namespaces}
	}
	return c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return c.Explain(err)
		}
		b.Options.Cluster = ident.ClusterID(status.Cluster).String()
		return nil
	})
}

func (b *SaveKept) write(ctx context.Context, knownLacks []string, pages KeptPages) (Created, error) {
	b.Options.Lacks = func(context.Context) []backup.Lack {
		if !b.incomplete && len(knownLacks) == 0 {
			return nil
		}
		return []backup.Lack{{Keys: true, Text: "the backup lacks the unreadable parts of a kept copy"}}
	}
	var p bulk.Progress
	begin := time.Now()
	finish := b.Terminal.ShowKeys("", -1, p.Records.Load)
	records := func(yield func(*kvpb.Record, error) bool) { b.records(pages, yield) }
	m, err := backup.CreateFrom(ctx, records, b.To, b.Options, &p)
	finish()
	if err != nil {
		return Created{}, noBackupMade(&p, err)
	}
	return Created{Summary: summarize(b.To, m, b.Options.Attachments), Seconds: time.Since(begin).Seconds()}, nil
}

// records yields each record of the pages, and notes what they leave out.
func (b *SaveKept) records(pages KeptPages, yield func(*kvpb.Record, error) bool) {
	b.hidden = map[string]uint64{}
	for page, err := range pages {
		if err != nil {
			yield(nil, err)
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
	}
}
