package importer

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Cluster is the part of a client that an import uses.
type Cluster interface {
	bulk.Writer
	bulk.Collections
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error]
	Delete(ctx context.Context, key []byte, options ...client.WriteOption) (client.Write, error)
}

// Target is the cluster that an import writes to.
type Target struct {
	Cluster Cluster
	Options bulk.Options
	// KeepExisting makes the import write only the keys that the cluster lacks.
	KeepExisting bool
	// ExpirySlack is how far the expiry of a key may be from that in the source, and still count as equal.
	ExpirySlack time.Duration
}

// Progress counts how much of an import has been written or verified. bulk.Progress counts the keys, and Elements
// counts the elements of collections. Other goroutines may read the counters at any time.
type Progress struct {
	bulk.Progress
	Elements atomic.Int64
}

// Done returns the number of keys plus the number of elements that were processed so far.
func (p *Progress) Done() int64 { return p.Records.Load() + p.Elements.Load() }

// FirstKey searches one database of one namespace for a key with the given prefix. It returns the key as stored,
// including the bytes that identify the namespace and the database. It returns nil if no key matches.
func (t Target) FirstKey(ctx context.Context, in keyspace.Keyspace, prefix string) ([]byte, error) {
	ranges := []client.Range{{Prefix: in.Key([]byte(prefix))}}
	if len(ranges[0].Prefix) == 0 {
		ranges = nil
		for _, r := range in.Ranges() {
			ranges = append(ranges, client.Range{Start: r.Start, End: r.End})
		}
	}
	for _, r := range ranges {
		r.Limit, r.KeysOnly, r.Loose = 1, true, true
		for record, err := range t.Cluster.Scan(ctx, r) {
			return record.Key, err
		}
	}
	return nil, nil
}

// ScanRanges scans one range after the other. The last argument supplies the options for each scan. An error ends the
// iteration. Without a cut the scans are loose, because they may take long.
func ScanRanges(ctx context.Context, in Cluster, ranges []keyspace.Range, like client.Range) iter.Seq2[client.Record, error] {
	like.Loose = like.Cut == nil
	return func(yield func(client.Record, error) bool) {
		for _, r := range ranges {
			like.Start, like.End = r.Start, r.End
			for record, err := range in.Scan(ctx, like) {
				if !yield(record, err) || err != nil {
					return
				}
			}
		}
	}
}

// Write writes the imported keys to the cluster. If t.KeepExisting is set, it skips the keys that already exist, and
// returns their number. Skipped keys still count as progress.
//
// The returned number can be too high. If a write succeeds but its reply is lost, the retry finds the key and counts
// it as existing.
func (t Target) Write(ctx context.Context, s *Dataset, done *Progress) (kept int64, err error) {
	var to bulk.Writer = t.Cluster
	absent := &absentWriter{to: t.Cluster}
	if t.KeepExisting {
		to = absent
	}
	if err = bulk.Load(ctx, to, s.records(), t.options(), &done.Progress); err == nil {
		kept, err = t.writeCollections(ctx, s, done)
	}
	return kept + absent.kept.Load(), err
}

// Compare checks the imported keys against the cluster, and returns the differences.
func (t Target) Compare(ctx context.Context, s *Dataset, done *Progress) ([]bulk.Difference, error) {
	want := s.records()
	want.slack = t.ExpirySlack
	ofStrings, err := bulk.Verify(ctx, t.Cluster, want, t.options(), &done.Progress)
	if err != nil {
		return nil, err
	}
	ofCollections, err := t.compareCollections(ctx, s, done)
	return append(ofStrings, ofCollections...), err
}

func (t Target) options() bulk.Options {
	o := t.Options
	o.Unit = "record"
	return o
}

// absentWriter writes only keys that are absent, and counts the keys that already exist.
type absentWriter struct {
	to   bulk.Writer
	kept atomic.Int64
}

func (w *absentWriter) Put(ctx context.Context, key, value []byte, options ...client.WriteOption) (client.Write, error) {
	write, err := w.to.Put(ctx, key, value, append(options, client.IfAbsent())...)
	if err == nil && !write.Applied {
		w.kept.Add(1)
	}
	return write, err
}
