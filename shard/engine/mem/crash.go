package mem

import "github.com/miruvor/miruvor/internal/process/invariant"

// Operation names what is about to be done to the disk.
type Operation int

// A test can make these operations of the engine fail, by installing a hook with Engine.Inject.
const (
	Commit Operation = iota
	Sync
	CreateSpace
	DropSpace
	Import
)

// Fault is what an injected hook returns for an operation. With the zero Fault, the operation succeeds. Otherwise the
// operation returns the error in Err, and takes effect only if the field Applied is set. The caller of the operation
// cannot tell whether it took effect. After a fault the engine refuses all further writes, as the contract of
// engine.Engine demands.
type Fault struct {
	Err     error
	Applied bool
}

// strikes reports whether the operation reaches the simulated disk. It does if no error is injected, or if f.Applied
// lets it take effect despite the error.
func (f Fault) strikes() bool { return f.Err == nil || f.Applied }

// Inject installs a hook with which a test can make the engine's operations fail. The engine calls the hook before
// each Operation that would otherwise succeed. The hook runs under the engine's lock, and must not call the engine.
func (e *Engine) Inject(hook func(Operation) Fault) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hook = hook
}

// ask calls the fault injection hook, if there is one, to learn whether an operation should fail. If it should, ask
// marks the engine as broken.
func (e *Engine) ask(o Operation) Fault {
	if e.hook == nil {
		return Fault{}
	}
	f := e.hook(o)
	e.broken = f.Err
	return f
}

// Unsynced counts the batches that a machine crash may lose.
func (e *Engine) Unsynced() int {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.dead.Load() {
		return 0
	}
	return len(e.disk.unsynced)
}

// ProcessCrash simulates kill -9 and returns the restarted engine. Every committed batch
// survives; unsynced ones stay unsynced.
func (e *Engine) ProcessCrash() *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.die()
	return &Engine{disk: e.disk}
}

// MachineCrash simulates a power failure, and returns the restarted engine. The argument says how many unsynced
// batches survive, counted from the oldest. It may range from 0 to Unsynced(). The surviving batches become durable.
// The crash never undoes a CreateSpace or DropSpace.
func (e *Engine) MachineCrash(keep int) *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.die()
	e.disk.rollback(keep)
	return &Engine{disk: e.disk}
}

// Copy returns a new engine with its own copy of the simulated disk. This simulates taking a snapshot of a disk
// volume.
func (e *Engine) Copy() *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	d := newDisk(e.disk.options)
	d.next, d.sequence = e.disk.next, e.disk.sequence
	d.journal.add(e.disk.journal.records, d.sequence)
	for serial, sp := range e.disk.spaces {
		d.spaces[serial] = &space{serial: serial, keys: *sp.keys.Clone()}
	}
	return &Engine{disk: d}
}

// Reopen returns a new Engine over the same disk after Close. Call it once.
func (e *Engine) Reopen() *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	invariant.True(e.dead.Load(), "mem: reopened while open")
	return &Engine{disk: e.disk}
}

func (e *Engine) die() {
	invariant.True(!e.dead.Load(), "mem: crashed after its end")
	e.dead.Store(true)
}
