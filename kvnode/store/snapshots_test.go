package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
)

// pipe is a stream of a snapshot within the process.
type pipe struct {
	ctx     context.Context
	stop    context.CancelFunc
	chunks  chan *peerpb.SnapshotChunk
	ended   chan struct{}
	receipt *peerpb.SnapshotReceived
	err     error
}

// open makes streams from a store to others.
func (c *cluster) open(from ident.StoreID) func(context.Context, ident.StoreID, *peerpb.SnapshotHeader) (snapshot.Stream, error) {
	return func(ctx context.Context, to ident.StoreID, header *peerpb.SnapshotHeader) (snapshot.Stream, error) {
		c.mu.Lock()
		s, parts := c.stores[to], c.parts[to]
		c.mu.Unlock()
		if s == nil {
			return nil, errors.New("the store is down")
		}
		p := &pipe{chunks: make(chan *peerpb.SnapshotChunk, 1), ended: make(chan struct{})}
		p.ctx, p.stop = context.WithCancel(ctx)
		context.AfterFunc(parts.life, p.stop) // a dead process does not answer
		go func() {
			defer close(p.ended)
			p.receipt, p.err = snapshot.Receive(p.ctx, s, nil, from, header, p.next)
		}()
		return p, nil
	}
}

func (p *pipe) next() (*peerpb.SnapshotChunk, error) {
	select {
	case c, ok := <-p.chunks:
		if !ok {
			return nil, io.EOF
		}
		return c, nil
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
}

func (p *pipe) Send(c *peerpb.SnapshotChunk) error {
	select {
	case p.chunks <- &peerpb.SnapshotChunk{Pairs: slices.Clone(c.Pairs), Sum: c.Sum, End: c.End}:
		return nil
	case <-p.ended:
		return io.EOF
	case <-p.ctx.Done():
		return p.ctx.Err()
	}
}

func (p *pipe) Finish() (*peerpb.SnapshotReceived, error) {
	close(p.chunks)
	<-p.ended
	return p.receipt, p.err
}

func (p *pipe) Close() {
	p.stop()
	<-p.ended
}

func (c *cluster) faulted(id ident.StoreID, err error) {
	c.mu.Lock()
	told := c.fault
	c.mu.Unlock()
	if told == nil {
		panic(err)
	}
	told(id, err)
}

// leaveBehind stops a follower of shard 1 and writes until it is behind all
// logs. It returns its id and engine.
func (c *cluster) leaveBehind() (ident.StoreID, *mem.Engine) {
	c.t.Helper()
	c.ask(1, putCall("key", "before"))
	away := c.leader()%3 + 1
	e := c.stop(away)
	for i := range 100 {
		c.ask(1, putCall(fmt.Sprint("key", i), strings.Repeat("v", 200)))
	}
	c.eventually("the logs are cut", func() bool {
		for _, s := range c.stores {
			if r := s.Report()[0]; r.Applied < 100 || r.LogBytes > 4*keepLittle {
				return false
			}
		}
		return true
	})
	return away, e.ProcessCrash()
}

const keepLittle = 2 << 10

// caughtUp waits until a store's state of shard 1 is the leader's.
func (c *cluster) caughtUp(id ident.StoreID) {
	c.t.Helper()
	c.eventually("the follower holds what the leader holds, and no other space", func() bool {
		return c.content(id) == c.content(c.leader()) && len(c.parts[id].engine.Spaces()) == 2
	})
}

// content is all that a store's engine holds of shard 1, its only one.
func (c *cluster) content(id ident.StoreID) string {
	spaces := c.parts[id].engine.Spaces()
	view, err := c.parts[id].engine.View(spaces[len(spaces)-1])
	if errors.Is(err, engine.ErrNoSpace) {
		return "" // it has just been switched
	}
	c.must(err)
	defer view.Release()
	it, err := view.Iterate(keys.DataBounds(nil, nil))
	c.must(err)
	defer it.Close()
	var all strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&all, "%s=%x ", it.Key(), it.Value())
	}
	return all.String()
}

func TestAFollowerBehindAllLogsGetsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterThatKeeps(t, 1, keepLittle)
		away, e := c.leaveBehind()
		c.start(away, e)
		c.caughtUp(away)
		c.ask(1, putCall("later", "v"))
		c.caughtUp(away)
		c.eventually("nothing is reported as under way", func() bool {
			for _, s := range c.stores {
				if r := s.Report()[0]; len(r.NeedsSnapshot) > 0 || len(r.Sending) > 0 || r.Receiving != nil {
					return false
				}
			}
			return true
		})
	})
}

// During the install the replica needs a second space, beyond the store's limit.
func TestStoreAtItsReplicaLimitGetsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.retain, c.spaces = keepLittle, 1 })
		away, e := c.leaveBehind()
		c.start(away, e)
		c.caughtUp(away)
	})
}

// A lagging replica that lost its log rejoins with a new ID and a snapshot.
func TestRejoiningFollowerBehindAllLogsGetsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterThatKeeps(t, 1, keepLittle)
		away, e := c.leaveBehind()
		c.start(away, e)
		c.loseLog(away)
		c.awaitVoters()
		c.caughtUp(away)
	})
}

// The process or the machine crashes before or after each engine call of an install. The store
// must start from every such state.
func TestInstallSurvivesACrashAtAnyStep(t *testing.T) {
	type end struct {
		at      mem.Operation
		applied bool
	}
	ends := []end{
		{at: mem.Import}, {at: mem.Import, applied: true}, // the space is not in the catalogue
		{at: mem.Commit}, {at: mem.Commit, applied: true}, // the switch
		{at: mem.DropSpace}, {at: mem.DropSpace, applied: true}, // the former space
	}
	for _, machine := range []bool{false, true} {
		for _, end := range ends {
			t.Run(fmt.Sprintf("%+v machine=%v", end, machine), func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					c := newClusterThatKeeps(t, 1, keepLittle)
					away, e := c.leaveBehind()
					fault := errors.New("staged")
					died := make(chan struct{}, 1)
					c.mu.Lock()
					c.fault = func(_ ident.StoreID, err error) {
						if !errors.Is(err, fault) {
							panic(err)
						}
						died <- struct{}{}
					}
					c.mu.Unlock()
					var imported atomic.Bool
					e.Inject(func(o mem.Operation) mem.Fault {
						if o == mem.Import {
							imported.Store(true)
						}
						if o != end.at || !imported.Load() {
							return mem.Fault{}
						}
						return mem.Fault{Err: fault, Applied: end.applied}
					})
					c.start(away, e)
					select {
					case <-died:
					case <-time.After(10 * time.Second):
						t.Fatal("the install did not come so far")
					}
					e = c.stop(away)
					if machine {
						c.start(away, e.MachineCrash(0))
					} else {
						c.start(away, e.ProcessCrash())
					}
					c.caughtUp(away)
				})
			})
		}
	}
}

// A sender at its limit reports a failure, and Raft requests the snapshot again.
func TestUnsentSnapshotIsRetried(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterThatKeeps(t, 1, keepLittle)
		away, e := c.leaveBehind()
		c.refuse.Store(5)
		c.start(away, e)
		c.caughtUp(away)
		if left := c.refuse.Load(); left >= 0 {
			t.Errorf("%d more could have been refused", left)
		}
	})
}

type carrierFunc func(*snapshot.Job) bool

func (f carrierFunc) Carry(j *snapshot.Job) bool { return f(j) }
