package sim

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Such a replica ignores the request, and its leader refuses writes for an election timeout.
func TestNoTransferGoesToAReplicaThatAvoidsLeading(t *testing.T) {
	slowtest.Skip(t)
	flaws := map[string]func(damageScene){
		"a skewed clock":   func(s damageScene) { s.second.setClock(-5000) },
		"a suspended copy": func(s damageScene) { s.suspend(s.second, false) },
	}
	causes := map[string]func(damageScene){
		"the store stops":     func(s damageScene) { s.first.stepper.Depart() },
		"the copy is damaged": func(s damageScene) { s.suspend(s.first, true) },
		"the driver asks": func(s damageScene) {
			for _, to := range []*node{s.second, s.third} {
				step := &pdpb.Transfer{To: s.reportOf(to).Peer, ConfIndex: s.reportOf(s.first).ConfIndex}
				s.first.store.Execute(&pdpb.Order{Shard: s.first.rows[targetShard].Shard, Step: &pdpb.Order_Transfer{Transfer: step}})
			}
		},
	}
	for flaw, spoil := range flaws {
		for cause, transfer := range causes {
			t.Run(flaw+", and "+cause, func(t *testing.T) {
				runDamageScenes(t, func(s damageScene) {
					spoil(s)
					s.advance(500 * millisecond)
					s.network.filter = func(l link, m *transport.Envelope) verdict {
						if m.Shard == targetShard && m.Message.Type == raftpb.MsgTimeoutNow && l.to == s.second.id {
							s.fail("store %v is asked to lead", l.to)
						}
						return deliver
					}
					s.expect("the third store leads", func() bool {
						transfer(s)
						s.first.kick()
						return s.leader(targetShard) == s.third
					})
					s.network.filter = nil
					s.suspend(s.second, true)
					s.first.crash()
					s.first.start()
				})
			})
		}
	}
}

// The scene frozenMajority covers a shard whose majority needs a frozen replica.
func TestWritesGoOnDuringTheSlowRebuildsOfTwoFollowers(t *testing.T) {
	runDamageScenes(t, func(s damageScene) {
		s.snapshotsStall = true
		// The requests cross: both followers freeze and ask before either hears that it should wait.
		s.network.filter = func(l link, m *transport.Envelope) verdict {
			if l.from == s.first.id {
				m.Message.Vote = 0
			}
			return deliver
		}
		s.suspend(s.second, true)
		s.suspend(s.third, true)
		s.advance(maxSyncLag / 4)
		s.network.filter = nil
		s.advance(3 * maxSyncLag)
		for range 20 {
			s.mustWrite(targetShard, availableTimeout)
		}
		s.snapshotsStall = false
		s.awaitRebuilds()
	}, withDefaultDurability)
}

func withDefaultDurability(s *shape) { s.sync, s.disk, s.retain = store.SyncAlways, false, 1<<20 }
