package kvnode

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func (n *Node) openPD() error {
	creds, err := n.config.TLS.Client()
	if err != nil {
		return err
	}
	if _, err := n.config.TLS.Server(); err != nil {
		return err
	}
	n.pd, err = client.Open(n.config.PDs, client.Options{
		Credentials: creds, Dial: n.config.Dial, Log: n.config.Log, Member: "store at " + n.Addr(), TLS: n.config.TLS,
	})
	return err
}

// join waits until the placement driver has given a new store its ID.
func (n *Node) join(ctx context.Context) error {
	n.setPhase("waiting for a placement driver to admit this new store")
	if err := n.readiness.markFilling(); err != nil {
		return err
	}
	if err := n.preflight(ctx); err != nil {
		return err
	}
	if err := n.register(ctx); err != nil {
		return err
	}
	return n.checkOwner()
}

// registerInBackground tells the placement driver that an existing store has booted again. The store's replicas start
// once the driver or enough peers have accepted the boot (R1).
//
// Call it only after the store has opened successfully, because the data directory forgets a boot that fails to open.
// The driver would still remember that boot, and would mistake the directory for an outdated copy.
func (n *Node) registerInBackground(ctx context.Context) {
	n.loops.Go(func() {
		if err := n.register(ctx); err != nil && ctx.Err() == nil {
			n.fail(err)
		}
	})
}

func (n *Node) register(ctx context.Context) error {
	n.pd.Bind(ident.ClusterID(n.local.Identity.Cluster)) // does nothing for a new store, whose cluster ID is zero
	r, err := n.pd.Register(ctx, n.registration())
	if verdict := verdictOfPD(err); verdict != nil {
		return n.refusedAsOldCopy("the placement driver", verdict)
	}
	if err != nil {
		return fmt.Errorf("register with the placement driver: %w", err)
	}
	n.pd.Bind(ident.ClusterID(r.Cluster))
	if err := n.saveSettings(r); err != nil {
		return err
	}
	if n.local.Identity.Store == 0 {
		if err := n.local.Admit(ident.ClusterID(r.Cluster), ident.StoreID(r.Store)); err != nil {
			return err
		}
	}
	close(n.admitted)
	n.refusals.noteServing(time.Now())
	n.loops.Go(func() { n.warnOfUnreadLabels(ctx) })
	n.config.Log.Info("admitted by the placement driver", "store", r.Store, "boot", n.local.Boot.Boot)
	return nil
}

func (n *Node) registration() *pdpb.RegisterRequest {
	return &pdpb.RegisterRequest{
		Cluster: n.local.Identity.Cluster, Store: n.local.Identity.Store,
		DirectoryId: n.local.Identity.DirectoryId,
		Boot:        n.local.Boot.Boot, Nonce: n.local.Boot.Nonce, Ancestors: n.local.Boot.Ancestors,
		Addr: n.Addr(), MetricsAddr: n.MetricsAddr(), Labels: n.config.Labels, Copy: n.records.Saved(),
		NewestLevel: uint32(level.Newest), Replaces: n.predecessor().Store,
	}
}

func (n *Node) openSegments() error {
	id := n.local.Identity
	cluster, self := ident.ClusterID(id.Cluster), ident.StoreID(id.Store)
	plan := n.local.DurabilityPlan()
	n.log = logPlaces{config: &n.config, cluster: cluster, store: self, mayHaveMoved: plan.Revision > 0}.choose(plan, n.local.LogWasOnDisk())
	if n.log.disk {
		if err := segment.CheckDisk(n.log.dir); err != nil {
			return err
		}
	}
	if n.log.obstacle != "" {
		n.config.Log.Error("the Raft log cannot move, and stays where it was", "dir", n.log.dir, "cause", n.log.obstacle)
	}
	if n.config.CopiedRaftLog != segment.RefuseCopies {
		n.config.Log.Warn("--copied-raft-log is meant for one start; remove it once the store serves", "value", n.config.CopiedRaftLog.String())
	}
	if n.config.RestoreAs != "" {
		n.config.Log.Warn("--restore-as is meant for one start; remove it before you mount another volume", "cluster", cluster)
	}
	owner := segment.Owner{Cluster: cluster, Store: self, OSBoot: n.local.Boot.OsBootId}
	if raw, err := hex.DecodeString(id.DirectoryId); err != nil || copy(owner.Directory[:], raw) != len(owner.Directory) {
		return fmt.Errorf("the directory id %q is malformed", id.DirectoryId)
	}
	var err error
	n.segments, err = segment.Open(segment.Options{
		Path: n.log.dir, FormerPath: n.log.formerDir, Owner: owner, Boot: ident.Boot(n.local.Boot.Boot),
		Workers: n.workers(), BudgetBytes: n.config.segmentBytes(), Disk: n.log.disk,
		Copies: n.config.CopiedRaftLog, Quarantine: quarantine.In(n.config.DataDir, n.config.Log),
	})
	return err
}

// workers returns the number of goroutines that run replicas. The default is half the cores, within two bounds.
//
// Each worker needs [WorkerLogBytes]. And all appliers share one queue of writes to RocksDB and one sync, so more than
// maxDefaultWorkers only make the batches smaller.
func (n *Node) workers() int {
	const maxDefaultWorkers = 8
	if n.config.Workers > 0 {
		return n.config.Workers
	}
	return max(1, min(runtime.GOMAXPROCS(0)/2, maxDefaultWorkers, int(n.config.RetainBytes/WorkerLogBytes)))
}

// readers returns the number of goroutines that serve reads. The default is one per core, but at least 16.
//
// Each reader needs memory for the value that it is reading, and no memory limit covers that value. So above 16, the
// default allows only one reader per 2 MiB of Config.RequestBytes.
func (n *Node) readers() int {
	const requestBytesPerReader, forASlowDisk = 2 << 20, 16
	if n.config.Readers > 0 {
		return n.config.Readers
	}
	return max(forASlowDisk, min(runtime.GOMAXPROCS(0), int(n.config.RequestBytes/requestBytesPerReader)))
}

func (n *Node) openStore() error {
	id := n.local.Identity
	if err := n.openTransport(); err != nil {
		return err
	}
	n.throttle = snapshot.NewThrottle(runtime.GOMAXPROCS(0), func() bool { return n.store.HasClients() })
	var err error
	n.snapshots, err = snapshot.NewSender(snapshot.Config{
		Open: n.openSnapshot, BytesPerSecond: n.config.SnapshotBytesPerSecond, Throttle: n.throttle, Log: n.config.Log,
	})
	if err != nil {
		return err
	}
	sync, syncEvery := store.SyncOf(n.local.DurabilityPlan().Assigned)
	n.store, err = store.Open(store.Config{
		Cluster: ident.ClusterID(id.Cluster), Store: ident.StoreID(id.Store), Boot: ident.Boot(n.local.Boot.Boot),
		Local: n.local, Engine: n.engine, Network: n.transport,
		Segments: n.segments, LogDir: n.log.dir, SpillDir: filepath.Join(n.config.DataDir, "spill"), FreeBytes: n.freeBytes,
		Permit: n.summary.observe(n.permit), BeforeCreate: n.summary.addShard,
		Fault: n.fail, Snapshots: n.snapshots, PeerLevel: n.transport.PeerLevel, RetryRequests: n.drainer.abort,
		Sync: sync, SyncEvery: syncEvery, Stalled: n.stalled, CacheFull: n.cacheFull, Suspect: n.local.Suspect(),
		Leases: n.local.Leases(), Now: n.config.Now, Suspended: n.config.Suspended, QuiesceAfter: n.quiesceAfter(), NoReadBoost: n.config.NoReadBoost,
		Workers: n.workers(), Readers: n.readers(), RetainBytes: n.config.RetainBytes, MaxClockSkew: n.config.MaxClockSkew,
		MaxInFlightBytes: n.config.RequestBytes, MaxShardBytes: n.config.RequestBytes / 4, FeedRetain: n.config.FeedRetain,
		ReplyBytes:  n.config.RequestBytes,
		MaxReplicas: n.config.MaxReplicas, CopyBytesPerSecond: n.config.SnapshotBytesPerSecond, CollectionCacheBytes: n.config.CollectionCacheBytes,
		RecencyBytes: n.config.RecencyBytes, WatchedDirs: []string{n.config.DataDir, n.dir.path("db")}, OwnsProcess: n.config.OwnsProcess,
		Announce: n.announcer.announce, HasRouters: n.drainer.hasStreams, Log: n.config.Log, Metrics: n.config.Metrics,
	})
	if err != nil {
		return err
	}
	n.removeUnusedLog()
	known, err := n.local.Addresses()
	if err != nil {
		return err
	}
	// If the store's own address has changed, its data directory may be a clone of another store's. The saved peer
	// addresses would then lead to the original's cluster, so do not use them (R69).
	if slices.ContainsFunc(known.Stores, func(s *metapb.Store) bool { return s.Id == id.Store && s.Addr != n.Addr() }) {
		n.config.Log.Info("this store has a new address; it calls no other store until its placement driver has listed them")
		return nil
	}
	n.setPeerAddresses(known.Stores)
	return nil
}

func (n *Node) openTransport() error {
	known, err := n.local.Lives()
	if err != nil {
		return err
	}
	if err := n.witnessFile().addTo(known); err != nil {
		n.config.Log.Warn("ignoring the record of what the other stores have synced; check the disk", "cause", err)
	}
	creds, err := n.config.TLS.Client()
	if err != nil {
		return err
	}
	n.transport, err = transport.New(transport.Config{
		Cluster: ident.ClusterID(n.local.Identity.Cluster), Store: ident.StoreID(n.local.Identity.Store),
		Life:      transport.Life{Boot: ident.Boot(n.local.Boot.Boot), Nonce: n.local.Boot.Nonce},
		Ancestors: n.local.Boot.Ancestors, Synced: n.engine.SyncedSequence, Uncontested: n.uncontested, Addr: n.Addr(),
		// n.store is still nil here. That is safe, because the transport calls this function only for handshakes,
		// which begin after n.store is set.
		ClusterLevel: func() level.Level { return n.store.ClusterLevel() },
		Exit:         n.fail,
		Host:         host{n}, Known: known, Credentials: creds, Dial: n.config.Dial, Log: n.config.Log, Metrics: n.config.Metrics,
	})
	return err
}

func (n *Node) setPeerAddresses(stores []*metapb.Store) {
	addresses := make(map[ident.StoreID]string, len(stores))
	for _, s := range stores {
		if !s.Replaced { // a replaced store's address now belongs to its successor
			addresses[ident.StoreID(s.Id)] = s.Addr
		}
	}
	n.refusals.setWitnesses(stores, n.local.Identity.Store)
	n.transport.SetStores(addresses)
}

// permit reports whether a replica may take part in its Raft group. "others" lists the group's other stores.
//
// The store must first make sure that no other process uses its store ID (R1). So either the placement driver or a
// majority of the other stores must have accepted this boot.
func (n *Node) permit(others []ident.StoreID) bool {
	select {
	case <-n.admitted:
		return true
	default:
	}
	welcomes := 0
	for _, id := range others {
		if _, ok := n.transport.Handshaken(id); ok {
			welcomes++
		}
	}
	if welcomes <= len(others)/2 {
		return len(others) == 0
	}
	n.refusals.noteServing(time.Now())
	return true
}

// host implements transport.Host, through which the transport passes messages and events to the node.
type host struct{ *Node }

// Deliver passes a peer's messages to this store. It implements transport.Host.
func (h host) Deliver(_ ident.StoreID, envelopes []transport.Envelope) { h.store.Deliver(envelopes) }

// Remember persists the newest known boot of another store.
func (h host) Remember(id ident.StoreID, seen *metapb.BootMark) error {
	return h.local.SaveLife(id, seen)
}

// Answered handles another store's reply to this store's handshake. A refusal may stop the node.
func (h host) Answered(id ident.StoreID, err error) {
	refused, _ := errors.AsType[*transport.Refused](err)
	if !h.refusals.mustStop(id, refused, h.local.Boot.Boot, len(h.transport.Peers()), time.Now()) {
		return
	}
	if refused.OldCopy != nil {
		h.fail(h.refusedAsOldCopy("store "+id.String(), refused.OldCopy))
		return
	}
	h.fail(fmt.Errorf("refused by store %v: %w", id, err))
}

// Unreachable tells this store that its stream to a peer has failed, so messages may be lost. It implements
// transport.Host.
func (h host) Unreachable(id ident.StoreID) { h.store.Unreachable(id) }

// Suspect tells this store that another store has refused a TCP connection, and so has probably died.
func (h host) Suspect(id ident.StoreID) { h.store.Suspect(id) }

// Snapshot receives a Raft snapshot from another store, and returns once the snapshot is installed or refused. It
// implements transport.Host.
func (h host) Snapshot(
	ctx context.Context, from ident.StoreID, header *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error),
) (*peerpb.SnapshotReceived, error) {
	return snapshot.Receive(ctx, h.store, h.throttle, from, header, next)
}

func (n *Node) openSnapshot(ctx context.Context, to ident.StoreID, header *peerpb.SnapshotHeader) (snapshot.Stream, error) {
	stream, err := n.transport.OpenSnapshot(ctx, to, header)
	if err != nil {
		return nil, err
	}
	return stream, nil
}

// saveAddresses persists the addresses of the cluster's stores. After a restart, this store can then reach its peers
// even if the placement driver is down.
func (n *Node) saveAddresses(version uint64, stores []*metapb.Store) {
	if err := n.local.SaveAddresses(&localpb.Addresses{Version: version, Stores: stores}); err != nil {
		n.fail(err)
	}
}
