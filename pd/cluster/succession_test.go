package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// startAtAddressOf3 starts store 4, which has begun empty if line is 3.
func (w *world) startAtAddressOf3(line uint64) {
	w.pass(time.Second)
	w.version++
	w.Register(&metapb.Store{
		Id: 4, Addr: "10.0.0.3:7600", State: metapb.StoreState_STORE_STATE_UP, Boot: 1, Nonce: 10, DirectoryId: "dir-4", Line: line,
	}, w.version, w.now)
	w.connect(4, 1)
	w.report(4, true)
}

// hearOnly lets so much time pass that the other stores are disconnected, also for a new driver.
func (w *world) hearOnly(stores ...int) {
	for range settleTime/time.Second + 1 {
		w.pass(time.Second)
		for _, s := range stores {
			w.report(s, false)
		}
	}
}

// settleOn makes the stores the voters of a shard, and its store set.
func (w *world) settleOn(shard int, stores ...int) {
	sh := w.shards[ident.ShardID(shard)]
	record, conf := proto.CloneOf(sh.record), sh.leaderView.conf.index+1
	record.Stores = nil
	var peers []*metapb.Peer
	for _, s := range stores {
		record.Stores = append(record.Stores, uint64(s))
		peers = append(peers, &metapb.Peer{Id: reserved(shard, s).Peer, Store: uint64(s), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	w.ApplyShard(record, w.now)
	for _, s := range stores {
		r := running(shard, s, shard, 1)
		r.Peers, r.ConfIndex = peers, conf
		w.report(s, false, r)
	}
}

func (w *world) probe(store int) string {
	switch r := w.StoreReadiness(w.sessions[store], w.now); {
	case !r.Known:
		return "unknown"
	case r.Filling:
		return "filling"
	case r.Obstacle != "":
		return "held"
	}
	return "ready"
}

func TestASuccessorIsFilledAtOnceAndReadyAfterwards(t *testing.T) {
	w := formed(t)
	w.SetStopGrant(StopGrant{3, 1, w.now.Add(StopGrantTime)}, w.now)
	w.startAtAddressOf3(3)
	w.wants(w.probe(4), "filling")
	w.hearOnly(1, 2, 4)
	w.wants(w.Survey(w.now).Store(3).Gone(), true)
	w.wants(w.StopHolder(w.now), 0)
	w.wants(w.probe(1), "ready")

	w.settleOn(1, 1, 2, 4)
	for _, next := range [][]int{{1, 2}, {1, 2, 4}} {
		w.wants(w.probe(4), "filling")
		w.wants(len(w.CompletedSuccessions(w.now)), 0)
		w.settleOn(2, next...)
	}
	w.wants(w.probe(4), "ready")
	w.wants(w.CompletedSuccessions(w.now), []int{3})
}

func TestADiskThatIsMountedAgainSucceedsItsSuccessor(t *testing.T) {
	w := formed(t)
	w.startAtAddressOf3(3)
	w.settleOn(1, 1, 2, 4)
	w.hearOnly(1, 2)
	w.connect(3, 1)
	w.report(3, true, running(2, 3, 2, 1))
	w.wants(w.Survey(w.now).Store(4).Gone(), true)
	w.wants(w.probe(3), "filling")
	w.settleOn(1, 1, 2, 3)
	w.wants(w.probe(3), "ready")
	w.wants(w.CompletedSuccessions(w.now), []int{4})
}

func TestAnAddressAloneMakesNoSuccessor(t *testing.T) {
	moved := formed(t) // store 4 has its own data, and was given the address of a store that restarts
	moved.startAtAddressOf3(0)
	moved.hearOnly(1, 2, 4)
	moved.wants(moved.Survey(moved.now).Store(3).Gone(), false)

	twins := formed(t) // store 4 advertises a wrong address
	twins.startAtAddressOf3(3)
	twins.hearOnly(1, 2, 3, 4)
	twins.hearOnly(1, 2, 4)
	twins.wants(twins.Survey(twins.now).Store(3).Gone(), false)
}

func TestARecoveryWaitsForASucceededStoreThatLedLast(t *testing.T) {
	reports := []*pdpb.ReplicaReport{told(1, 5, 5), told(2, 7, 5)}
	for _, r := range reports {
		r.Sealed.EpochLeader = reserved(1, 3).Peer
	}
	w := sealedWorld(t, reports...)
	w.startAtAddressOf3(3)
	w.hearOnly(1, 2, 4)
	w.wants(len(w.Resolutions(w.now)), 0)
	w.wants(len(w.CompletedSuccessions(w.now)), 0)
	w.wants(w.probe(4), "filling")
}

func TestAStoreIsReadyIfItsShardsCanCountOnIt(t *testing.T) {
	w := newWorld(t)
	w.wants(w.probe(1), "ready") // a first installation
	w.form()
	w.register(4, 1)
	w.connect(4, 1)
	w.wants(w.probe(4), "unknown")
	w.report(4, true)
	w.wants(w.probe(4), "ready") // an added store

	leader := running(1, 1, 1, 1)
	leader.NeedsSnapshot = []uint64{reserved(1, 3).Peer}
	w.report(1, false, leader)
	w.wants([]string{w.probe(2), w.probe(3)}, "[ready held]")
	w.succeed()
	w.connect(3, 1)
	w.report(3, true, running(1, 3, 1, 1), running(2, 3, 2, 1))
	w.wants(w.probe(3), "unknown")
	w.hearOnly(3)
	w.wants(w.probe(3), "ready") // an update must go on to the stores that are down
}
