package keycount

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/router/guard"
)

// Counter holds the last count of each namespace. It is safe for concurrent use.
type Counter struct {
	config Config
	slots  chan struct{} // semaphore of maxCounts
	// ctx belongs to the counts, which outlast the calls that ask for them. It ends with Run.
	ctx  context.Context
	stop context.CancelFunc

	mu       sync.Mutex
	entries  map[uint64]*entry // by the ID of the namespace; the root has 0
	reserved ReservedKeys
}

// entry is the state of one namespace. It is under Counter.mu.
type entry struct {
	size Size
	// running is closed when the count under way ends. It is nil if there is none.
	running chan struct{}
	// askedAt and routineAt are the earliest starts of the next count.
	askedAt, routineAt time.Time
}

// New returns a Counter without counts.
func New(config Config) *Counter {
	ctx, stop := context.WithCancel(guard.Trusted(context.Background()))
	return &Counter{config: config, slots: make(chan struct{}, maxCounts), ctx: ctx, stop: stop, entries: map[uint64]*entry{}}
}

// Run counts the namespaces regularly until ctx ends.
func (c *Counter) Run(ctx context.Context) {
	defer context.AfterFunc(ctx, c.stop)()
	for ticks := time.Tick(tick); ctx.Err() == nil; {
		changed := c.config.Guard.Changed()
		if policy := c.config.Guard.Policy(); policy != nil && c.config.Routes.Table() != nil {
			c.checkReserved(policy)
			c.startDue(policy)
		}
		select {
		case <-ticks:
		case <-changed:
		case <-ctx.Done():
		}
	}
	c.stop()
}

// Size returns the size of a namespace or of the root. It starts a count unless the last ones took too
// much time, and waits for a running one until ctx ends. After that it returns the previous size,
// so the caller decides how long fresh numbers are worth waiting for. It checks no rights.
func (c *Counter) Size(ctx context.Context, n guard.Namespace) Size {
	c.mu.Lock()
	e := c.entryOf(n.ID)
	if e.running == nil && !time.Now().Before(e.askedAt) {
		c.start(n, e)
	}
	running := e.running
	c.mu.Unlock()
	if running != nil {
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
	return c.Last(n.ID)
}

// Last returns the last count of the namespace with an ID, and starts none.
func (c *Counter) Last(id uint64) Size {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[id]; e != nil {
		return e.size
	}
	return Size{}
}

// startDue starts the routine counts, and forgets the namespaces that are gone.
func (c *Counter) startDue(policy *access.Policy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	exists := map[uint64]bool{0: true}
	for _, record := range policy.Record().Namespaces {
		exists[record.Id] = true
		if e := c.entryOf(record.Id); e.running == nil && !time.Now().Before(e.routineAt) {
			c.start(guard.NamespaceOf(record), e)
		}
	}
	maps.DeleteFunc(c.entries, func(id uint64, _ *entry) bool { return !exists[id] })
}

// entryOf needs c.mu.
func (c *Counter) entryOf(id uint64) *entry {
	if c.entries[id] == nil {
		c.entries[id] = &entry{}
	}
	return c.entries[id]
}

// start needs c.mu.
func (c *Counter) start(n guard.Namespace, e *entry) {
	e.running = make(chan struct{})
	large := e.size.Total().Keys > maxExactKeys
	go func() {
		c.slots <- struct{}{}
		began := time.Now()
		size, err := c.count(n.Namespace, large)
		<-c.slots
		if err != nil && c.ctx.Err() == nil {
			c.config.Log.Debug("cannot count the keys of a namespace; the last count stays", "namespace", n.Name, "cause", err)
		}
		c.finish(e, size, time.Since(began), err)
	}()
}

func (c *Counter) finish(e *entry, size Size, took time.Duration, err error) {
	routers := 1
	if table := c.config.Routes.Table(); table != nil {
		routers = max(1, len(table.Routers))
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		size.CountedAt = now
		e.size = size
	} else {
		took = min(took, maxFailedCount)
	}
	if earliest := now.Add(-askedBurst); e.askedAt.Before(earliest) {
		e.askedAt = earliest
	}
	e.askedAt = e.askedAt.Add(took * pausePerAskedCount)
	pause := max(minRoutinePause, routineGap*time.Duration(len(c.entries)), took*pausePerRoutineCount*time.Duration(routers))
	e.routineAt = now.Add(pause/2 + rand.N(pause)) // routers that started together take turns
	close(e.running)
	e.running = nil
}
