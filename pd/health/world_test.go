package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// world is a view with a clock that the test turns.
type world struct {
	*testing.T
	*cluster.View
	now      time.Time
	sessions map[int]cluster.Session
	version  uint64
}

// newWorld has three stores that have connected and told that they are empty,
// and two shards on all of them.
func newWorld(t *testing.T) *world {
	start := time.Unix(1_000_000, 0)
	settings := &pdpb.ClusterSettings{Shards: 2, ReplicationFactor: 3, InitialStores: 3}
	w := &world{T: t, View: cluster.New(0xc1, settings, 9, start), now: start, sessions: map[int]cluster.Session{}}
	w.SetLevel(level.Oldest)
	for i := 1; i <= 3; i++ {
		w.register(i, 1)
		w.connect(i, 1)
		w.report(i, true)
	}
	for _, s := range []*metapb.Shard{
		{Id: 1, Range: &metapb.HashRange{First: 0, Last: 1<<31 - 1}, Version: 1, Stores: []uint64{1, 2, 3}},
		{Id: 2, Range: &metapb.HashRange{First: 1 << 31, Last: 1<<32 - 1}, Version: 1, Stores: []uint64{2, 3, 1}},
	} {
		w.ApplyShard(s, w.now)
	}
	w.SetBootstrapped()
	return w
}

func formed(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	return w
}

func (w *world) register(store int, boot uint64) {
	w.version++
	w.ApplyStore(&metapb.Store{
		Id: uint64(store), Addr: fmt.Sprintf("10.0.0.%d:7600", store), State: metapb.StoreState_STORE_STATE_UP,
		Boot: boot, Nonce: boot * 10, DirectoryId: fmt.Sprintf("dir-%d", store),
	}, w.version)
}

func identity(store int, boot uint64) *pdpb.RegisterRequest {
	return &pdpb.RegisterRequest{
		Cluster: 0xc1, Store: uint64(store), DirectoryId: fmt.Sprintf("dir-%d", store), Boot: boot, Nonce: boot * 10, NewestLevel: uint32(level.Oldest),
	}
}

func (w *world) connect(store int, boot uint64) {
	w.Helper()
	session, err := w.Connect(identity(store, boot))
	if err != nil {
		w.Fatal(err)
	}
	w.sessions[store] = session
}

func (w *world) restart(store int, boot uint64) {
	w.register(store, boot)
	w.connect(store, boot)
	w.report(store, true, running(1, store, 1, 1), running(2, store, 2, 1))
}

func (w *world) report(store int, full bool, replicas ...*pdpb.ReplicaReport) {
	w.Helper()
	if err := w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Full: full, Replicas: replicas}, w.now); err != nil {
		w.Fatal(err)
	}
}

func (w *world) reportStats(store int, stats *pdpb.StoreStats) {
	w.wants(w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: stats}, w.now), nil)
}

func (w *world) reportProblems(store int, problems ...*pdpb.StoreProblem) {
	w.Helper()
	if err := w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{Problems: problems}}, w.now); err != nil {
		w.Fatal(err)
	}
}

func (w *world) attach(state *pdpb.RouterState) cluster.Attachment {
	a := w.AttachRouter(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(level.Newest)})
	w.ApplyRouterState(a, state, w.now)
	return a
}

func (w *world) pass(d time.Duration) { w.now = w.now.Add(d) }

// reportedLinks are the broken links of each reporting store.
type reportedLinks map[int][]*pdpb.BrokenLink

// passWithLinks has the listed stores report once a second.
func (w *world) passWithLinks(seconds int, links reportedLinks) {
	w.Helper()
	for range seconds {
		w.pass(time.Second)
		for store, broken := range links {
			for _, l := range broken {
				l.ForMs += 1000
			}
			w.wants(w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{BrokenLinks: broken}}, w.now), nil)
		}
	}
}

func (w *world) passHealthy(seconds int) {
	w.passWithLinks(seconds, reportedLinks{1: nil, 2: nil, 3: nil})
}

func reserved(shard, store int) *pdpb.ReplicaReport {
	return &pdpb.ReplicaReport{
		Shard: uint64(shard), Peer: uint64(ident.NewPeerID(ident.StoreID(store), 1, uint64(shard))),
		State: pdpb.ReplicaState_REPLICA_STATE_RESERVED,
	}
}

// running is a replica of generation 1 that knows who leads it.
func running(shard, store, leader int, term uint64) *pdpb.ReplicaReport {
	r := reserved(shard, store)
	r.State = pdpb.ReplicaState_REPLICA_STATE_RUNNING
	r.Epoch = &metapb.Epoch{Generation: 1, Version: 1}
	r.Term, r.ConfIndex = term, 1
	if leader > 0 {
		r.Leader = reserved(shard, leader).Peer
	}
	for s := 1; s <= 3; s++ {
		r.Peers = append(r.Peers, &metapb.Peer{Id: reserved(shard, s).Peer, Store: uint64(s), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	return r
}

// form has both shards formed, led by store 1 and 2, and heard of.
func (w *world) form() {
	for s := 1; s <= 3; s++ {
		w.report(s, false, reserved(1, s), reserved(2, s))
	}
	for _, sh := range w.Due(w.now) {
		f := w.Formation(ident.ShardID(sh.Id), w.now)
		w.ApplyShard(&metapb.Shard{Id: sh.Id, Range: sh.Range, Version: 1, Generation: 1, Stores: sh.Stores, Formation: f}, w.now)
	}
	for s := 1; s <= 3; s++ {
		w.report(s, false, running(1, s, 1, 1), running(2, s, 2, 1))
	}
}

// passReporting passes time after which the first three stores report.
func (w *world) passReporting(d time.Duration) {
	w.pass(d)
	for store := 1; store <= 3; store++ {
		w.report(store, false)
	}
}

// succeed starts the term of the next driver, which knows only the records.
func (w *world) succeed() {
	next := cluster.New(0xc1, w.Summary(w.now).Settings, 10, w.now)
	version, stores := w.Stores()
	for _, s := range stores {
		next.ApplyStore(s, version)
	}
	for _, sh := range w.ShardStatuses(nil, w.now) {
		next.ApplyShard(sh.Shard, w.now)
	}
	next.SetBootstrapped()
	w.View = next
}

// record returns a copy of a shard's record.
func (w *world) record(id ident.ShardID) *metapb.Shard {
	return proto.CloneOf(w.Inspect(w.now).Shard(id).Record)
}

func (w *world) check() *check { return newCheck(w.Inspect(w.now)) }

func (w *world) issues() []Issue { return w.check().findAll() }

func (w *world) lines() (lines []string) {
	for _, issue := range w.issues() {
		lines = append(lines, issue.String())
	}
	return lines
}

func (w *world) status() *pdpb.ClusterStatusResponse {
	status := w.Summary(w.now)
	AddIssues(status, Issues(w.Inspect(w.now)))
	return status
}

func (w *world) outage(id ident.ShardID) string {
	statuses := w.ShardStatuses([]ident.ShardID{id}, w.now)
	ExplainOutages(w.Inspect(w.now), statuses)
	return statuses[0].Outage
}

func (w *world) wants(got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Errorf("got %v, want %v", got, want)
	}
}

func (w *world) wantsPart(got any, part string) {
	w.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		w.Errorf("got %v, want %q in it", got, part)
	}
}

func (w *world) wantsIssues(want ...string) {
	w.Helper()
	w.wants(w.lines(), want)
}

func (w *world) wantsKinds(want ...string) {
	w.Helper()
	var got []string
	for _, issue := range w.status().Details {
		got = append(got, issue.Kind)
	}
	w.wants(got, want)
}
