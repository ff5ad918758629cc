package sim

import (
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// verification tests the cluster's check that the replicas of a shard hold the same data (R49). Two replicas at the
// same log index must have equal hashes, unless the simulator has corrupted one on purpose.
//
// The replicas are compared at the end of each run. In some runs they are also compared
// continuously during the random faults.
type verification struct {
	records map[ident.ShardID]*pdpb.VerifyRecord // what etcd stores about the comparison of each shard's replicas
	digests map[digestPlace]*pdpb.VerifyReport
	// If continuous is set, the drivers compare the replicas' data again and again, without a pause.
	continuous bool
	// planted is the store to which the run has added a wrong record, or zero.
	planted ident.StoreID
	// plantedKey is an extra key that the simulator has put into one replica, to test that the comparison of replicas
	// finds it. A client's scan that is still in flight may read that replica. So the checker ignores this key in the
	// results of scans.
	plantedKey string
}

type digestPlace struct {
	request, index uint64
	generation     uint32
}

const verifyTimeout = 20 * second

func newVerification() verification {
	return verification{records: map[ident.ShardID]*pdpb.VerifyRecord{}, digests: map[digestPlace]*pdpb.VerifyReport{}}
}

// install gives a simulated placement driver its verifier. It configures small steps, so that comparing one shard takes
// several of them.
func (v *verification) install(d *driver) {
	records := map[ident.ShardID]*pdpb.VerifyRecord{}
	for id, record := range v.records {
		if record != nil {
			records[id] = proto.CloneOf(record)
		}
	}
	d.verifier = cluster.NewVerifier(d.view, records)
	d.verifier.Parts, d.verifier.PartBytes = 16, 64<<(d.pd.world.seed%11)
}

// step advances a placement driver's comparison of replicas. It fails the run on a false alarm: a difference on a
// store that the simulator has not corrupted.
func (v *verification) step(d *driver) {
	w := d.pd.world
	d.verifier.Interval = time.Hour
	if v.continuous {
		d.verifier.Interval = 0
	}
	d.verifier.Step(w.wallTime())
	unsaved := d.verifier.Unsaved(math.MaxInt)
	d.verifier.Saved(unsaved)
	for id, record := range unsaved {
		if d.leads() {
			v.records[id] = record
		}
		for _, r := range append(record.GetLast().GetReplicas(), record.GetRunning().GetReplicas()...) {
			if len(r.Keys) > 0 && ident.StoreID(r.Store) != v.planted {
				w.fail("a false alarm for shard %v: %v", id, r)
			}
		}
	}
}

// observe fails the run if two stores report different hashes of their data at the same log index. This is stricter
// than the placement driver, which reports a difference only if a second comparison confirms it. The driver would
// miss a wrong key that is overwritten between the two comparisons.
func (v *verification) observe(n *node, report *pdpb.VerifyReport) {
	if !report.GetDone() || report.Error != "" || n.id == v.planted {
		return
	}
	place := digestPlace{report.Id, report.Index, report.Generation}
	digest := &pdpb.VerifyReport{Parts: report.Parts, Next: report.Next, Voters: report.Voters}
	if other := v.digests[place]; other != nil && !proto.Equal(other, digest) {
		n.world.fail("store %v has the digest %v at index %d, and another store has %v", n.id, digest, report.Index, other)
	}
	v.digests[place] = digest
}

// finish compares the replicas of every shard after the run's faults have ended. Some runs then corrupt one replica,
// and expect the comparison to find it.
func (v *verification) finish(w *World) {
	if w.failure != "" || w.pd.newest().dead || w.pd.newest().frozen {
		return
	}
	v.expect(w, "")
	id := w.shardIDs()[0]
	if members := w.shape.members[id-1]; w.seed%7 == 3 && len(members) >= 3 && w.observer == nil && w.failure == "" {
		v.plantDifference(w.nodes[pick(w, members...)], id)
	}
}

// expect has the placement driver compare the replicas' data, again and again, until it reports the expected
// problems. The second argument describes those problems, and is "" for none. The run fails after a timeout.
func (v *verification) expect(w *World, want string) {
	req, got := &pdpb.VerifyShardsRequest{}, "no end"
	matches := func() bool {
		resp, err := w.pd.newest().verifier.Request(req, w.wallTime())
		if err != nil {
			got = err.Error()
			return false
		}
		req.SinceMs = resp.SinceMs
		problems, done := problemsOf(resp)
		if done {
			got, req.SinceMs = problems, 0
		}
		return got == want
	}
	if !w.poll(verifyTimeout, matches) {
		w.fail("the verification finds %q instead of %q", got, want)
	}
}

func problemsOf(resp *pdpb.VerifyShardsResponse) (text string, done bool) {
	var problems []string
	for _, shard := range resp.Shards {
		if !shard.Done {
			return "", false
		}
		for _, r := range shard.Replicas {
			if r.Verdict != pdpb.VerifyVerdict_VERIFY_VERDICT_GOOD {
				problems = append(problems, fmt.Sprintf("%d/%d %s %s", shard.Shard, r.Store, r.Verdict.Word(), r.Keys))
			}
		}
	}
	return strings.Join(problems, ", "), true
}

// plantDifference corrupts one replica by adding a record. The cluster's comparison of replicas must identify that
// replica and suspend it. After the replica is rebuilt, the comparison must find no difference.
func (v *verification) plantDifference(n *node, id ident.ShardID) {
	w := n.world
	key := pick(w, "!planted", "k1 planted", "~planted")
	b := n.engine.NewBatch()
	defer b.Release()
	b.Put(engine.Space(n.rows[id].GetSpace()), keys.AppendData(nil, []byte(key)), keys.AppendRecord(nil, keys.Record{Version: 1}))
	if err := n.engine.Commit(b, true); err != nil {
		w.fail("store %v cannot plant a record: %v", n.id, err)
	}
	v.planted, v.plantedKey = n.id, key
	v.expect(w, fmt.Sprintf("%v/%v differs [%q]", id, n.id, key))
	if !w.poll(settleTimeout, func() bool { return n.followsSuspended(id) }) {
		w.fail("the replica of shard %v on store %v differs, but leads or is not suspended", id, n.id)
	}
	req := &pdpb.RebuildReplicaRequest{Shard: uint64(id), Store: uint64(n.id)}
	rebuilt := func() bool {
		resp, err := w.pd.newest().verifier.Rebuild(req, w.wallTime())
		if err == nil {
			req.Copy = resp.Copy
		}
		return resp.GetDone()
	}
	if !w.poll(verifyTimeout, rebuilt) {
		w.fail("the replica of shard %v on store %v is not rebuilt", id, n.id)
	}
	v.expect(w, "")
}

func (n *node) followsSuspended(id ident.ShardID) bool {
	for _, r := range n.store.Report() {
		if ident.ShardID(r.Shard) == id {
			return r.Differs && !r.Rebuilding && r.Leader != r.Peer
		}
	}
	return false
}
