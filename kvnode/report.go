package kvnode

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reporter builds the store's heartbeats to the placement driver. It passes the instructions in the driver's
// responses to the store.
type reporter struct {
	node    *Node
	links   *linkWatcher
	records *driverRecords
	kept    keptCalls
	meter   usageMeter
	// reported is the last report sent for each replica. It is encoded, because encoding a report costs far less
	// than comparing it by reflection.
	reported map[uint64][]byte
	// verified is the last VerifyReport sent to the placement driver. Such a report answers a request for a digest of
	// a shard's data.
	verified *pdpb.VerifyReport
	// stores is the version of the list of stores that the placement driver last sent. Each heartbeat tells the
	// driver which version this node has.
	stores uint64
}

// report sends heartbeats to the placement driver until ctx ends. It first waits until this boot of the store has
// registered, because the driver refuses heartbeats from an unknown boot.
func (n *Node) report(ctx context.Context) {
	records := n.keepDriverRecords(ctx)
	select {
	case <-n.admitted:
	case <-ctx.Done():
		return
	}
	n.loops.Go(func() {
		for n.store.Changed(ctx) {
			signal(n.reportNow)
		}
	})
	r := &reporter{node: n, links: n.watchLinks(ctx), records: records, kept: n.answerKeptCalls(ctx)}
	r.meter = usageMeter{started: n.started, memoryBytes: uint64(memory.ShareFrom(ctx).Size), read: readOwnUsage}
	err := n.pd.Heartbeat(ctx, client.Heartbeat{
		Identity: n.registration(), Copy: n.records.Saved, Interval: time.Second, Wake: n.reportNow,
		Report: r.report, Obey: r.handleInstructions,
	})
	if err != nil && ctx.Err() == nil {
		n.fail(err)
	}
}

// reportFailure tells the placement driver why the store is stopping, so that "miructl cluster health" can show the
// cause. It gives up after half a second.
func (n *Node) reportFailure(err error) {
	n.config.Log.Error("stopping", "cause", err)
	n.monitor.failure.Store(&err)
	timeout := time.After(500 * time.Millisecond)
	for range 2 { // Wait for two heartbeat responses, because the first may answer a heartbeat from before the failure.
		signal(n.reportNow)
		select {
		case <-n.answered:
		case <-timeout:
			return
		}
	}
}

// signal sends on c unless that would block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// report builds the next heartbeat. The heartbeat holds everything if the argument is true, and otherwise only what
// has changed since the previous heartbeat.
func (r *reporter) report(full bool) *pdpb.StoreReport {
	if full {
		r.reported, r.stores = map[uint64][]byte{}, 0
	}
	report := &pdpb.StoreReport{Stats: r.node.stats(), StoresVersion: r.stores, Copy: r.records.Saved()}
	report.Stats.BrokenLinks = r.links.broken()
	report.Stats.Namespaces = r.node.store.NamespaceWork()
	report.Stats.Process = r.meter.usage(time.Now())
	replicas := r.node.store.Report()
	if replicas == nil {
		return report // the store is stopping
	}
	if verified := r.node.store.Verifier.Report(); full || verified != r.verified {
		report.Verify, r.verified = verified, verified
	}
	gone := maps.Clone(r.reported)
	for _, replica := range replicas {
		delete(gone, replica.Shard)
		encoded, err := replica.MarshalVT()
		invariant.NoError(err, "encode the report of a replica")
		if !bytes.Equal(r.reported[replica.Shard], encoded) {
			r.reported[replica.Shard] = encoded
			report.Replicas = append(report.Replicas, replica)
		}
	}
	report.Discarded = slices.Sorted(maps.Keys(gone))
	for _, id := range report.Discarded {
		delete(r.reported, id)
	}
	return report
}

func (r *reporter) handleInstructions(o *pdpb.Orders) {
	signal(r.node.answered)
	if !r.node.store.AcceptsTerm(o.Term) {
		r.node.config.Log.Warn("ignoring instructions from a former leader of the placement driver", "term", o.Term)
		return
	}
	if err := checkResponseLevel(o, r.node.hasReplicas); err != nil {
		r.node.fail(err)
		return
	}
	r.node.store.NoteClusterLevel(level.Of(o.Level))
	r.node.readiness.observe(o.Readiness, time.Now())
	r.node.store.SetTxnSync(!o.TxnSyncOff)
	if o.ResetTime {
		r.node.store.AllowTimeReset()
	}
	r.node.store.EvictionFence.SetRevision(revisionIn(o))
	r.node.announcer.announcePolicy(o.AccessRevision, o.AccessAdditions, time.Now())
	if len(o.Stores) > 0 && o.StoresVersion != r.stores {
		r.stores = o.StoresVersion
		r.node.saveAddresses(o.StoresVersion, o.Stores)
		r.node.setPeerAddresses(o.Stores)
	}
	r.kept.add(o.KeptCalls)
	instructions, saved := r.records.admit(o)
	if saved {
		r.node.store.Durability.Follow(o.Durability)
	}
	for _, instr := range instructions {
		r.node.store.Execute(instr)
	}
}

// revisionIn returns the revision of the access policy that a response shows, or zero. A driver that serves no routers
// yet sends no revision to announce. It can still change a quota, which the store then sees in its copy of the records.
func revisionIn(o *pdpb.Orders) uint64 {
	if o.AccessRevision != 0 || len(o.Copy.GetRecords()) == 0 {
		return o.AccessRevision
	}
	return pdcopy.AccessRevision(o.Copy)
}

func (n *Node) stats() *pdpb.StoreStats {
	s := n.monitor.stats()
	s.LogBytes, s.LogLimitBytes, s.LogState = n.store.LogBytes(), uint64(n.config.RetainBytes), n.store.LogState()
	s.WriteMicros, s.MaxReplicas = n.store.WriteMicros(), uint32(n.config.MaxReplicas)
	s.FirstScanPages, s.OverloadRefusals = n.store.FirstScanPages(), n.store.OverloadRefusals()
	s.SyncedSequence = n.engine.SyncedSequence()
	s.Durability = n.durabilityReport()
	s.Kept = n.keptSources().List()
	return s
}
