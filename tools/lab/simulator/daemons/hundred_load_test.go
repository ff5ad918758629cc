package daemons

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// roundPause is the mean pause between the rounds of a client. The load is light, because each woken shard costs the
	// simulation many heartbeats.
	roundPause    = 2 * time.Second
	keysPerClient = 16
)

// fleetLoad is one client for each router, and in each zone a watch, a subscriber and a caching client.
type fleetLoad struct {
	*cluster
	tokens []string // of the namespaces' users

	ctx       context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup
	clients   []*fleetClient
	followers []*fleetFollower
	// served and failed count calls.
	served, failed atomic.Int64
}

// fleetClient is the only writer of its registers. It reads each one before and after it writes it, so no lost write is
// overwritten unseen.
type fleetClient struct {
	name      string
	registers []*fleetRegister
	read      func(context.Context, *fleetRegister) (int64, error) // nil for a publisher
	write     func(context.Context, *fleetRegister, int64) error
	// rounds counts the rounds in which all calls have succeeded.
	rounds    atomic.Int64
	lastError atomic.Pointer[error]
}

// fleetRegister is a key that gets the values 1, 2, 3 and so on. An absent key has the value 0.
type fleetRegister struct {
	key, token string
	sent       int64
	// floor is the highest value that was acknowledged or read.
	floor atomic.Int64
	// unknown holds the values whose writes have failed. Such a write may take effect at any later time.
	unknown map[int64]bool
}

func (r *fleetRegister) observe(value int64) error {
	floor := r.floor.Load()
	if value > r.sent || (value < floor && !r.unknown[value]) {
		return fmt.Errorf("%s has the value %d, although %d was acknowledged or read, and %d sent", r.key, value, floor, r.sent)
	}
	r.floor.Store(max(floor, value))
	return nil
}

// fleetFollower is told of the values of a register, and must keep up with them.
type fleetFollower struct {
	name string
	of   *fleetRegister
	seen atomic.Int64
}

func startFleetLoad(c *cluster, tokens []string) *fleetLoad {
	l := &fleetLoad{cluster: c, tokens: tokens}
	l.ctx, l.cancel = context.WithCancel(c.t.Context())
	kinds := []func(router int) *fleetClient{l.newPutter, l.newTransactor, l.newStringSetter, l.newHashSetter}
	for i := range c.routers {
		l.add(kinds[i%len(kinds)](i), keysPerClient)
	}
	for i := range fleetZones {
		l.follow("watch", i, l.add(l.newPutter(i+1), 1), l.watch)
		l.follow("subscriber", i, l.add(l.newPublisher(i+1), 1), l.subscribe)
		l.follow("caching client", i, l.add(l.newStringSetter(i+1), 1), l.cache)
	}
	return l
}

// add starts a client, and returns its first register.
func (l *fleetLoad) add(c *fleetClient, keys int) *fleetRegister {
	c.name = fmt.Sprint(c.name, "-", len(l.clients))
	for i := range keys {
		token := l.tokens[rand.IntN(len(l.tokens))]
		c.registers = append(c.registers, &fleetRegister{key: fmt.Sprint(c.name, "/", i), token: token, unknown: map[int64]bool{}})
	}
	l.clients = append(l.clients, c)
	l.running.Go(func() {
		for pause(l.ctx, rand.N(2*roundPause)) == nil {
			if err := l.round(c, c.registers[rand.IntN(keys)]); err != nil {
				l.failed.Add(1)
				c.lastError.Store(&err)
				continue
			}
			c.rounds.Add(1)
		}
	})
	return c.registers[0]
}

func (l *fleetLoad) round(c *fleetClient, r *fleetRegister) error {
	if err := l.check(c, r); err != nil {
		return err
	}
	r.sent++
	if err := c.write(l.t.Context(), r, r.sent); err != nil {
		r.unknown[r.sent] = true
		return err
	}
	l.served.Add(1)
	r.floor.Store(r.sent)
	return l.check(c, r)
}

// check reads a register. It returns the error of the read, and fails the test if the value is wrong.
func (l *fleetLoad) check(c *fleetClient, r *fleetRegister) error {
	if c.read == nil {
		return nil
	}
	value, err := c.read(l.t.Context(), r)
	if err != nil {
		return err
	}
	l.served.Add(1)
	if err := r.observe(value); err != nil {
		l.t.Error(err)
	}
	return nil
}

// follow runs a follower on a router, and restarts it whenever it ends.
func (l *fleetLoad) follow(kind string, router int, r *fleetRegister, run func(router int, r *fleetRegister, see func(int64))) {
	f := &fleetFollower{name: fmt.Sprint("the ", kind, " of ", r.key), of: r}
	l.followers = append(l.followers, f)
	l.running.Go(func() {
		for pause(l.ctx, time.Second) == nil {
			run(router, r, func(value int64) {
				if before := f.seen.Swap(value); value < before {
					l.t.Errorf("%s has got %d after %d", f.name, value, before)
				}
			})
		}
	})
}

// progress returns a check that passes once each client has completed another round, and each follower has caught up
// with the present.
func (l *fleetLoad) progress() func() error {
	var rounds, floors []int64
	for _, c := range l.clients {
		rounds = append(rounds, c.rounds.Load())
	}
	for _, f := range l.followers {
		floors = append(floors, f.of.floor.Load())
	}
	return func() error {
		for i, c := range l.clients {
			if last := c.lastError.Load(); c.rounds.Load() == rounds[i] && last != nil {
				return fmt.Errorf("%s is not served: %w", c.name, *last)
			} else if c.rounds.Load() == rounds[i] {
				return errors.New(c.name + " is not served")
			}
		}
		for i, f := range l.followers {
			if seen := f.seen.Load(); seen < floors[i] {
				return fmt.Errorf("%s has got only %d of %d", f.name, seen, floors[i])
			}
		}
		return nil
	}
}

func (l *fleetLoad) stop() {
	l.cancel()
	l.running.Wait()
}

// finish stops the load, and reads every register once more.
func (l *fleetLoad) finish() (summary string) {
	l.stop()
	for _, c := range l.clients {
		l.running.Go(func() {
			for _, r := range c.registers {
				if err := l.check(c, r); err != nil {
					l.t.Errorf("the last read of %s: %v", r.key, err)
				}
			}
		})
	}
	l.running.Wait()
	return fmt.Sprintf("%d calls have succeeded, and %d failed", l.served.Load(), l.failed.Load())
}
