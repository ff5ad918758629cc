package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// awaitMajoritySync waits until all running replicas report the stage.
func (c *cluster) awaitMajoritySync(want command.MajoritySync) {
	c.t.Helper()
	c.eventually(fmt.Sprint("the majority sync is ", want), func() bool {
		for _, s := range c.stores {
			for _, r := range s.Report() {
				if r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && r.MajoritySync != metapb.MajoritySync(want) {
					return false
				}
			}
		}
		return true
	})
}

func (c *cluster) followPlan(plan *metapb.DurabilityPlan) {
	for _, s := range c.stores {
		s.Durability.Follow(plan)
	}
}

func (c *cluster) awaitAllQuiesced() {
	c.t.Helper()
	c.eventually("all replicas are quiesced", func() bool { return c.quiescedCount() == len(c.stores)*c.shards })
}

func TestAShardFollowsItsLeadersPlan(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 4, func(c *cluster) {
			c.config = func(s *Config) {
				s.Sync, s.PeerLevel = SyncAlways, func(ident.StoreID) level.Level { return level.Newest }
			}
		})
		c.write(8)
		c.awaitAllQuiesced()
		c.awaitMajoritySync(command.MajorityOff) // The shards are below the level.

		c.announceLevel(level.MajoritySync)
		c.awaitMajoritySync(command.MajorityOn)
		c.awaitAllQuiesced()

		c.followPlan(planFor(1, metapb.WalSync_WAL_SYNC_NEVER)) // No periodic sync helps to settle Ending.
		c.awaitMajoritySync(command.MajorityOff)
		c.awaitAllQuiesced()

		c.followPlan(planFor(2, metapb.WalSync_WAL_SYNC_ALWAYS))
		c.awaitMajoritySync(command.MajorityOn)
		c.expect(8)
	})
}

// Otherwise a recovery could find On, and trust a base that lacks what the relaxed leader has acknowledged.
func TestAShardStaysAtEndingWhileNoFollowerSyncs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var disks [4]hangingSyncs
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level = level.MajoritySync
			c.config = func(s *Config) {
				d := &disks[s.Store]
				d.Engine = s.Engine
				s.Engine, s.Sync = d, SyncAlways
			}
		})
		c.awaitMajoritySync(command.MajorityOn)
		leader := c.leader()
		for id := range c.stores {
			defer disks[id].resume()
			if id != leader {
				disks[id].hang()
			}
		}
		c.stores[leader].Durability.Follow(planFor(1, metapb.WalSync_WAL_SYNC_INTERVAL)) // Only the leader's plan counts.
		c.awaitMajoritySync(command.MajorityEnding)
		time.Sleep(time.Second) // ten sweeps, in virtual time
		if r := c.report(leader); r.MajoritySync != metapb.MajoritySync_MAJORITY_SYNC_ENDING {
			t.Errorf("the leader reports %v", r)
		}
		disks[leader%3+1].resume()
		c.awaitMajoritySync(command.MajorityOff)
	})
}

func TestSealsReportTheMajoritySyncAndARecoveryKeepsIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level, c.config = level.MajoritySync, func(s *Config) { s.Sync = SyncAlways }
		})
		c.awaitMajoritySync(command.MajorityOn)
		c.seal(1, 1, 1, 2, 3)
		c.restart(1)
		reports := c.seal(1, 1, 1, 2, 3)
		for _, r := range reports {
			if r.Sealed.MajoritySync != metapb.MajoritySync_MAJORITY_SYNC_ON {
				t.Errorf("a seal is reported as %v", r)
			}
		}
		c.isolate(1) // Its replica hears from no leader, so the stage can come only from its own state.
		promised := c.formation(2, 1, reports)
		promised.Formation.BaseIndex, promised.Formation.BaseTerm = reports[0].Applied, reports[0].Sealed.AppliedTerm
		c.eventually("the replica runs again", func() bool {
			c.instruct(1, promised, &pdpb.Form{})
			return c.report(1).GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
		})
		if r := c.report(1); r.MajoritySync != metapb.MajoritySync_MAJORITY_SYNC_ON {
			t.Errorf("after the recovery: %v", r)
		}
	})
}

func TestASnapshotCarriesTheMajoritySync(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.level, c.retain = level.MajoritySync, keepLittle })
		away, e := c.leaveBehind()
		c.followPlan(planFor(1, metapb.WalSync_WAL_SYNC_ALWAYS))
		c.awaitMajoritySync(command.MajorityOn)
		c.start(away, e)
		c.caughtUp(away)
		c.awaitMajoritySync(command.MajorityOn)
	})
}

func TestAnEmptyGenerationBeginsWithTheMajoritySyncOfItsFormation(t *testing.T) {
	for reported, want := range map[metapb.MajoritySync]command.MajoritySync{
		metapb.MajoritySync_MAJORITY_SYNC_UNSPECIFIED: command.MajorityOff,
		metapb.MajoritySync_MAJORITY_SYNC_ON:          command.MajorityOn,
	} {
		f := &metapb.Formation{Level: uint32(level.MajoritySync), MajoritySync: reported}
		if got := emptyState(&metapb.Shard{Generation: 1, Formation: f}).MajoritySync; got != want {
			t.Errorf("from %v it begins with %v", reported, got)
		}
	}
}

// While the logs move between memory and disk, only the syncs of the engines are certain to be on a majority's disks.
func TestAStoreWantsTheMajoritySyncUntilAllLogsAreCertainToBeOnDisk(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level, c.disk, c.config = level.MajoritySync, true, func(s *Config) { s.Sync = SyncAlways }
		})
		if c.stores[1].Durability.wantsMajority() {
			t.Error("a cluster with its logs on disk wants it")
		}
		disk := &metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_DISK, WalSync: metapb.WalSync_WAL_SYNC_ALWAYS}
		leaving := planFor(1, metapb.WalSync_WAL_SYNC_ALWAYS)
		leaving.Assigned, leaving.Change = disk.Settled(), metapb.DurabilityChange_DURABILITY_CHANGE_RAFT_LOG
		c.followPlan(leaving)
		c.awaitMajoritySync(command.MajorityOn)

		back := metapb.FirstPlan(disk)
		back.Revision = 2
		c.followPlan(back)
		c.awaitMajoritySync(command.MajorityOff)
	})
}
