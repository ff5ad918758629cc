package mem

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree/v2"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

var errLocal = errors.New("engine: the local space cannot be dropped")

// Options bounds an engine. The zero value is ready for use.
type Options struct {
	// MaxSpaces is how many spaces may exist beside Local; 65,536 if zero.
	MaxSpaces int
	// MaxUnsynced is how many batches a machine crash can lose; 65,536 if zero. Beyond that number, the oldest
	// batches count as synced, as if the kernel had written them back.
	MaxUnsynced int
}

func (o Options) withDefaults() Options {
	o.MaxSpaces = cmp.Or(o.MaxSpaces, 1<<16)
	o.MaxUnsynced = cmp.Or(o.MaxUnsynced, 1<<16)
	return o
}

// Engine implements engine.Engine in memory. It can be used until Close or a simulated crash.
type Engine struct {
	mu     sync.RWMutex
	disk   *disk
	hook   func(Operation) Fault
	broken error // the injected error, if any, after which the engine refuses all writes
	// hidden has what readers see of the hidden spaces.
	hidden map[*space]*btree.Map[string, string]

	// dead is set, under mu, by Close or by a simulated crash. This Engine must then leave the simulated disk alone,
	// because a restart hands that disk to a new Engine.
	dead atomic.Bool
	held atomic.Int64 // views, iterators and batches not yet released

	// synced is the sequence number of the newest batch that has been synced. It is read without mu, because a test's
	// fault hook may block while that lock is held.
	synced atomic.Uint64
}

var _ engine.Engine = (*Engine)(nil)

// New returns an engine over an empty disk.
func New(o Options) *Engine {
	return &Engine{disk: newDisk(o.withDefaults())}
}

// CreateSpace makes an empty space.
func (e *Engine) CreateSpace() (engine.Space, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	if e.disk.full() {
		return 0, fmt.Errorf("%w: %d", engine.ErrSpaceLimit, e.disk.options.MaxSpaces)
	}
	fault := e.ask(CreateSpace)
	if !fault.strikes() {
		return 0, fault.Err
	}
	return e.disk.create(), fault.Err
}

// DropSpace removes a space for good.
func (e *Engine) DropSpace(s engine.Space) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writable(); err != nil {
		return err
	}
	if s == engine.Local {
		return errLocal
	}
	if _, err := e.disk.space(s); err != nil {
		return err
	}
	fault := e.ask(DropSpace)
	if fault.strikes() {
		e.disk.drop(s)
	}
	return fault.Err
}

// Spaces lists the spaces in ascending order.
func (e *Engine) Spaces() []engine.Space {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.dead.Load() {
		return nil
	}
	return e.disk.list()
}

// View returns a handle for reading a space. The caller must release it.
func (e *Engine) View(s engine.Space) (engine.View, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.dead.Load() {
		return nil, engine.ErrClosed
	}
	sp, err := e.disk.space(s)
	if err != nil {
		return nil, err
	}
	return newView(e, sp), nil
}

// NewBatch returns an empty batch.
func (e *Engine) NewBatch() engine.Batch {
	e.held.Add(1)
	return &batch{engine: e}
}

// Commit applies a batch to all its spaces at once.
func (e *Engine) Commit(b engine.Batch, sync bool) error {
	writes := b.(*batch).writes
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writable(); err != nil {
		return err
	}
	if err := e.disk.check(writes); err != nil {
		return err
	}
	fault := e.ask(Commit)
	if fault.strikes() {
		e.disk.apply(writes)
		e.disk.journal.add(b.(*batch).journal, e.disk.sequence)
	}
	if fault.Err == nil && sync {
		e.sync()
	}
	return fault.Err
}

// Sync makes durable every batch committed before the call.
func (e *Engine) Sync() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.writable(); err != nil {
		return err
	}
	fault := e.ask(Sync)
	if fault.strikes() {
		e.sync()
	}
	return fault.Err
}

// Sequence counts the committed batches.
func (e *Engine) Sequence() uint64 {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.dead.Load() {
		return 0
	}
	return e.disk.sequence
}

// SyncedSequence returns the Sequence of this Engine's last sync.
func (e *Engine) SyncedSequence() uint64 { return e.synced.Load() }

func (e *Engine) sync() {
	e.disk.sync()
	e.synced.Store(e.disk.sequence)
}

// Close shuts the engine down cleanly. The simulated disk keeps its data, and Reopen starts a new Engine on it.
func (e *Engine) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dead.Load() {
		return engine.ErrClosed
	}
	if n := e.held.Load(); n > 0 {
		return fmt.Errorf("engine: cannot close, %d views, iterators or batches are still held", n)
	}
	e.dead.Store(true)
	return nil
}

// writable returns nil if the engine accepts writes, and otherwise the reason why it does not.
func (e *Engine) writable() error {
	if e.dead.Load() {
		return engine.ErrClosed
	}
	if e.broken != nil {
		return fmt.Errorf("engine: not written to after a fault: %w", e.broken)
	}
	return nil
}

// release records that a view, iterator or batch has been released. It may be called after a simulated crash.
func (e *Engine) release() {
	invariant.True(e.held.Add(-1) >= 0, "engine: more releases than holders")
}
