package store

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
)

func (c *cluster) copyOn(id ident.StoreID) *metapb.CopyState {
	c.t.Helper()
	copies, err := localspace.Inventory(c.parts[id].engine)
	c.must(err)
	return copies[0].State
}

// aheadOfARecovery acknowledges the key "late", and then puts two stores back to a state without it.
// It returns the third store, and the generation that the two begin without any sign of a loss.
func aheadOfARecovery(t *testing.T, intactLed bool, at level.Level) (c *cluster, intact ident.StoreID, promised *metapb.Shard) {
	c = newClusterWith(t, 1, func(c *cluster) {
		c.level, c.config = at, func(config *Config) { config.Sync = SyncAlways }
	})
	if at >= level.MajoritySync {
		c.awaitMajoritySync(command.MajorityOn)
	}
	c.write(5)
	c.expectEqualSpaces()
	if intact = c.leader(); !intactLed {
		intact = intact%3 + 1
	}
	restored := []ident.StoreID{intact%3 + 1, (intact+1)%3 + 1}
	snapshots := []*mem.Engine{c.parts[restored[0]].engine.Copy(), c.parts[restored[1]].engine.Copy()}
	c.ask(1, putCall("late", "v"))
	late := c.copyOn(c.leader()).Index
	c.eventually("the intact store knows that the write was acknowledged", func() bool { return c.copyOn(intact).Acknowledged >= late })
	c.seal(1, 1, 1, 2, 3)
	for i, id := range restored {
		c.stop(id)
		c.isolate(id) // so that the two never elect a leader
		c.start(id, snapshots[i])
		c.seal(1, 1, id)
	}
	c.isolate(0)
	return c, intact, c.formation(2, 1, c.seal(1, 1, restored...), intact)
}

// expectKept checks that a store keeps one copy, which has a key, and returns its name.
func (c *cluster) expectKept(id ident.StoreID, key string) string {
	c.t.Helper()
	list := c.stores[id].Kept.List()
	if len(list) != 1 || !slices.Equal(list[0].Shards, []uint64{1}) {
		c.t.Fatalf("store %v keeps %v", id, list)
	}
	c.must(c.stores[id].Kept.Read(list[0].Name, func(views []engine.View) error {
		_, found, err := views[0].Get(keys.AppendData(nil, []byte(key)))
		if !found {
			c.t.Errorf("the kept copy lacks the key %s", key)
		}
		return err
	}))
	return list[0].Name
}

func TestACopyAheadOfARecoveryIsKeptUntilItIsDiscarded(t *testing.T) {
	for _, each := range []struct {
		led   bool
		level level.Level
	}{{false, level.Oldest}, {true, level.Oldest}, {false, level.MajoritySync}, {true, level.MajoritySync}} {
		t.Run(fmt.Sprintf("%+v", each), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, intact, promised := aheadOfARecovery(t, each.led, each.level)
				c.recoverShard(promised)
				c.expect(5)
				if c.ask(1, getCall("late")).GetGet().GetFound() {
					t.Error("the kept copy serves")
				}
				c.start(intact, c.stop(intact).MachineCrash(0))
				name := c.expectKept(intact, "late")

				c.must(c.stores[intact].Kept.Discard(name))
				c.start(intact, c.stop(intact).MachineCrash(0))
				if kept, spaces := c.stores[intact].Kept.List(), c.parts[intact].engine.Spaces(); len(kept) > 0 || len(spaces) != 2 {
					t.Errorf("it still keeps %v, and has the spaces %v", kept, spaces)
				}
			})
		})
	}
}

// stalledCommits also stalls the syncs that a leader asks for.
type stalledCommits struct{ stalledSyncs }

func (e *stalledCommits) Commit(b engine.Batch, synced bool) error {
	if synced && e.stalled.Load() {
		<-e.resumed
	}
	return e.Engine.Commit(b, synced)
}

// The leader has synced a write that no follower has, and so has not acknowledged it.
func TestALeaderThatMissesARecoveryKeepsNoUnsettledWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var disks [4]stalledCommits
		resumed := make(chan struct{})
		resume := sync.OnceFunc(func() { close(resumed) })
		defer resume()
		c := newClusterWith(t, 1, func(c *cluster) {
			c.level = level.MajoritySync
			c.config = func(s *Config) {
				s.Sync = SyncAlways
				if d := &disks[s.Store]; d.Engine == nil {
					d.Engine, d.resumed = s.Engine, resumed
					s.Engine = d
				}
			}
		})
		c.awaitMajoritySync(command.MajorityOn)
		c.write(5)
		c.awaitAllQuiesced()
		leader := c.leader()
		followers := []ident.StoreID{leader%3 + 1, (leader+1)%3 + 1}
		synced := []*mem.Engine{c.parts[followers[0]].engine.Copy(), c.parts[followers[1]].engine.Copy()}
		settled := c.copyOn(leader).Index
		for _, id := range followers {
			disks[id].stalled.Store(true)
		}
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() { c.call(leader, 1, putCall("late", "v")) })
		c.eventually("the leader has synced the write", func() bool { return c.report(leader).Durable > settled })
		time.Sleep(200 * time.Millisecond) // ten chances to record too much, in virtual time
		c.seal(1, 1, leader)
		resume()
		for i, id := range followers { // The power fails.
			c.stop(id)
			c.isolate(id)
			c.start(id, synced[i])
			c.seal(1, 1, id)
		}
		c.isolate(0)
		c.recoverShard(c.formation(2, 1, c.seal(1, 1, followers...), leader))
		c.expect(5)
		if kept := c.stores[leader].Kept.List(); len(kept) > 0 || c.ask(1, getCall("late")).GetGet().GetFound() {
			t.Errorf("the write has survived, or the former leader keeps %v", kept)
		}
	})
}

// The process dies right after the batch that removes the replica.
func TestACopyAheadSurvivesItsRemovalAndACrash(t *testing.T) {
	for _, step := range []string{"create", "discard"} {
		t.Run(step, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, intact, promised := aheadOfARecovery(t, false, level.Oldest)
				c.restart(intact) // no other write is pending afterwards
				instr := &pdpb.Order{Shard: promised, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}}
				if step == "discard" {
					instr.Step = &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: c.report(intact).Peer}}
				}
				c.mu.Lock()
				c.fault = func(ident.StoreID, error) {}
				c.mu.Unlock()
				c.parts[intact].engine.Inject(func(o mem.Operation) mem.Fault {
					if o != mem.Commit {
						return mem.Fault{}
					}
					return mem.Fault{Err: errors.New("staged"), Applied: true}
				})
				c.stores[intact].Execute(instr)
				c.eventually("the store has stopped", c.stores[intact].Failed)
				c.start(intact, c.stop(intact).ProcessCrash())
				c.expectKept(intact, "late")
			})
		})
	}
}

func TestADiscardKeepsWhatTheOthersAreNotKnownToHold(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		id := c.leader()
		held := c.copyOn(id).Index - 1
		c.stores[id].Execute(&pdpb.Order{Shard: promised(), Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: c.report(id).Peer, HeldIndex: &held}}})
		c.eventually("the replica is gone", func() bool { return len(c.stores[id].Report()) == 0 })
		name := c.expectKept(id, "key4")

		// An interrupted Discard has dropped the space, and left the record.
		e := c.stop(id).ProcessCrash()
		c.must(e.DropSpace(e.Spaces()[1]))
		c.start(id, e)
		if kept := c.stores[id].Kept; len(kept.List()) > 0 || kept.Read(name, nil) == nil {
			t.Errorf("it still lists %v", kept.List())
		}
	})
}

func TestOnlyKeptCopiesDropsTheDataOfReplicas(t *testing.T) {
	allowed := map[string]string{
		"kept.go: release":       "package coverage has decided",
		"kept.go: Discard":       "an administrator has decided",
		"kept.go: dropLeftovers": "no record names the space",
		"snapshots.go: execute":  "the snapshot was never installed",
		"split.go: dropOwned":    "the child never began, and its parent has the data",
	}
	names, _ := filepath.Glob("*.go")
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		var function string
		for node := range ast.Preorder(file) {
			if f, ok := node.(*ast.FuncDecl); ok {
				function = name + ": " + f.Name.Name
			}
			if s, ok := node.(*ast.SelectorExpr); ok && s.Sel.Name == "DropSpace" {
				if allowed[function] == "" {
					t.Errorf("%s drops a space without proof: use KeptCopies.release (R63)", function)
				}
				delete(allowed, function) // each has one call
			}
		}
	}
	if len(allowed) > 0 {
		t.Errorf("these no longer drop a space: %v", allowed)
	}
}
