package mem

import "github.com/miruvor/miruvor/internal/process/invariant"

// Operation names what is about to be done to the disk.
type Operation int

// These are the operations before which the engine calls the hook that was passed to Inject.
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

// strikes reports whether the operation takes effect on the disk.
func (f Fault) strikes() bool { return f.Err == nil || f.Applied }

// Inject installs a hook that is called before every operation of this Engine that would succeed. The hook runs under
// the engine's lock, and must not call the engine.
func (e *Engine) Inject(hook func(Operation) Fault) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hook = hook
}

// ask returns the hook's Fault for an operation. If the Fault has an error, ask marks the engine as broken.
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

// MachineCrash simulates a power failure and returns the restarted engine. The argument says how many of the oldest
// unsynced batches survive and become durable, from 0 to Unsynced(). The creation and dropping of spaces always
// survive.
func (e *Engine) MachineCrash(keep int) *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.die()
	e.disk.rollback(keep)
	return &Engine{disk: e.disk}
}

// Copy returns an engine over a copy of the disk, as a snapshot of its volume would.
func (e *Engine) Copy() *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	d := newDisk(e.disk.options)
	d.next, d.sequence = e.disk.next, e.disk.sequence
	d.journal.add(e.disk.journal.records, d.sequence)
	for serial, sp := range e.disk.spaces {
		d.spaces[serial] = &space{serial: serial, keys: *sp.keys.Copy()}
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
