package store

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// coldStartStep is more than the writes of a test, and no more than a millisecond raises the versions.
const coldStartStep = 1000

// raisesVersions reports whether an event makes shard 1 leave out versions.
func (c *cluster) raisesVersions(event func()) bool {
	before := c.ask(1, putCall("k", "before")).GetPut().GetVersion()
	event()
	return c.ask(1, putCall("k", "after")).GetPut().GetVersion() >= before+coldStartStep
}

func (c *cluster) restartTogether() {
	engines := []*mem.Engine{c.stop(1), c.stop(2), c.stop(3)}
	for i, e := range engines {
		c.start(ident.StoreID(i+1), e.ProcessCrash())
	}
}

func (c *cluster) restartUnderOtherLeader(id ident.StoreID) {
	e := c.stop(id)
	leader := c.leaderBut(id)
	c.ask(1, putCall("k", "meanwhile"))
	applied := c.report(leader).Applied
	c.start(id, e.ProcessCrash())
	c.eventually("the store catches up", func() bool { return c.report(id).Leader != 0 && c.report(id).Applied >= applied })
}

func TestOnlyARestartOfAllVotersIsAColdStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.level = level.ColdStarts })
		rolling := func() {
			for id := ident.StoreID(1); id <= 3; id++ {
				c.restartUnderOtherLeader(id)
			}
			c.restartUnderOtherLeader(c.leader())
		}
		if c.raisesVersions(rolling) {
			t.Error("a rolling restart has raised the versions")
		}
		if !c.raisesVersions(c.restartTogether) {
			t.Error("a restart of all voters has not raised the versions")
		}
	})
}

func TestAShardBelowTheLevelHasNoColdStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.level = level.ColdStarts - 1 })
		if c.raisesVersions(c.restartTogether) {
			t.Error("the versions were raised")
		}
	})
}

// Machines that are reverted with their memory have not restarted, but their wall clocks are set afterwards.
func TestAStepOfTheLeadersClockIsAColdStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var stepMs atomic.Uint64
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level = level.ColdStarts
			c.config = func(config *Config) {
				config.Raft.Elapsed = func() uint64 { return uint64(time.Now().UnixMilli()) }
				config.Raft.Clock = func() uint64 { return uint64(time.Now().UnixMilli()) + stepMs.Load() }
			}
		})
		pause := func() { time.Sleep(time.Second) } // in virtual time
		step := func() {
			pause()
			stepMs.Add(60_000)
		}
		if c.raisesVersions(pause) {
			t.Error("a pause has raised the versions")
		}
		if !c.raisesVersions(step) {
			t.Error("the step has not raised the versions")
		}
	})
}

func TestTheChildOfASplitNeedsNoColdStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitterAt(t, level.ColdStarts, func(*Config) {})
		before := x.ask(1, putCall("k", "parent")).GetPut().GetVersion()
		x.prepare()
		x.copy(1, 2, 3)
		children := x.end(1, 2, 3)
		putInChild := func() (version uint64) {
			x.eventually("a child takes the put", func() bool {
				for id := range x.stores {
					for _, child := range children {
						version = max(version, x.callChild(id, child, putCall("k", "child")).GetPut().GetVersion())
					}
				}
				return version != 0
			})
			return version
		}
		if after := putInChild(); after >= before+coldStartStep {
			t.Errorf("the split takes the version from %d to %d", before, after)
		}
		x.restartTogether()
		if after := putInChild(); after < before+coldStartStep {
			t.Errorf("the restart takes the version only from %d to %d", before, after)
		}
	})
}
