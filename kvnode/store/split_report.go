package store

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// reportSplit adds what a replica knows of splits to its report. The caller holds s.mu.
func (s *Store) reportSplit(l *lifecycle, r *pdpb.ReplicaReport) {
	r.Split = s.refusedSplits[l.shard]
	if x := s.splits[l.shard]; x != nil {
		r.Split = x.report()
	}
	r.End = l.endProof()
}

func (x *split) report() *pdpb.SplitReport {
	r := &pdpb.SplitReport{Child: uint64(x.childID(0)), Stage: x.stage, Reason: x.reason, BacklogBytes: x.backlog.Load()}
	if j := x.copying; j != nil {
		r.CopiedBytes, r.TotalBytes = j.copiedBytes(), j.size.Bytes
	}
	if x.stage != pdpb.SplitStage_SPLIT_STAGE_COPIED {
		return r
	}
	r.CopiedBytes, r.MarkIndex = r.TotalBytes, x.record.MarkIndex
	for _, c := range x.record.Copies {
		r.Copies = append(r.Copies, &pdpb.CopySummary{Records: c.Records, Expiries: c.Expiries, Sum: c.Sum})
	}
	return r
}

// endProof returns evidence for the placement driver that a split is complete and durable on this store (S16). This
// replica may be the split's parent or one of its children. The result is nil if there is no such split.
func (l *lifecycle) endProof() *pdpb.EndProof {
	if d := l.sealed; d != nil && d.conf.End != nil {
		// A sealed replica needs no check that the split is durable, because sealing has synced its state.
		return decodeEnd(d.conf.End).proof
	}
	h := l.running
	if h == nil {
		return nil
	}
	if end := h.end.Load(); end != nil && h.status.Load().Durable >= end.proof.Index {
		return end.proof
	}
	if row := h.row; row.FormedBySplit() {
		return &pdpb.EndProof{Parent: row.Parent, Generation: row.Generation - 1, Child: row.Id, Index: row.Formation.BaseIndex, Term: row.Formation.BaseTerm}
	}
	return nil
}

// sortedSplits lists the splits in the order of their parents' shard IDs. The caller holds s.mu.
func (s *Store) sortedSplits() (all []*split) {
	for _, id := range slices.Sorted(maps.Keys(s.splits)) {
		all = append(all, s.splits[id])
	}
	return all
}

func (s *Store) splitBacklog() (bytes float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.splits {
		bytes += float64(x.backlog.Load())
	}
	return bytes
}

type splitMetrics struct{ copiedBytes, followedBytes, begun, failed prometheus.Counter }

func newSplitMetrics(r prometheus.Registerer, backlog func() float64) splitMetrics {
	f := promauto.With(r)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "split_backlog_bytes",
		Help: "Writes to shards that are being split, which their children do not have yet.",
	}, backlog)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help})
	}
	return splitMetrics{
		copiedBytes:   counter("split_copied_bytes_total", "Bytes read from shards to copy them into their children."),
		followedBytes: counter("split_followed_bytes_total", "Bytes of writes during a split that were repeated in the children."),
		begun:         counter("split_children_begun_total", "Children of splits that began on this store's own copy."),
		failed:        counter("split_copies_lost_total", "Copies for a split that failed, or that a snapshot made useless."),
	}
}
