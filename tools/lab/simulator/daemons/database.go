package daemons

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

// importTakes is how long the simulated engine takes to load the data of a snapshot or a split. The delay gives a
// test time to inject a fault meanwhile.
const importTakes = 2 * time.Second

// database simulates the files of RocksDB in one directory.
type database struct {
	mu       sync.Mutex
	engine   *mem.Engine
	unusable bool
	// badKeys simulates corrupt disk blocks. For each affected replica, it holds the one key that is unreadable.
	badKeys map[engine.Space]string
}

func newDatabase() *database {
	return &database{engine: mem.New(mem.Options{}), badKeys: map[engine.Space]string{}}
}

func (d *database) Clone() *database {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &database{engine: d.engine.Copy(), unusable: d.unusable, badKeys: maps.Clone(d.badKeys)}
}

func (d *database) open(life context.Context, m *machine) (engine.Engine, error) {
	e := &openDatabase{database: d, life: life, machine: m}
	if err := e.awaitDisk(); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.unusable {
		return nil, fmt.Errorf("%w: a simulated loss of its manifest", engine.ErrUnusable)
	}
	d.engine = d.engine.ProcessCrash()
	e.Engine = d.engine
	return e, d.engine.Sync() // Sync now, because a real RocksDB flushes its recovered writes when it opens.
}

func (d *database) losePower() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.engine = d.engine.MachineCrash(0)
	return nil
}

func (d *database) makeUnusable() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unusable = true
	return nil
}

// damageSpaces simulates a corrupt disk block in the oldest data of each replica. It marks the replica's lowest user
// key as unreadable. The test writes keys in ascending order, so the lowest key is the oldest.
func (d *database) damageSpaces() error {
	return d.eachRecord(func(s engine.Space, key, _ []byte) {
		if d.badKeys[s] == "" {
			d.badKeys[s] = string(key)
		}
	})
}

func (d *database) badKey(s engine.Space) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.badKeys[s]
}

func (d *database) search(visit func([]byte)) error {
	return d.eachRecord(func(_ engine.Space, _, value []byte) { visit(value) })
}

// eachRecord passes every user record of every replica to the callback. It holds d.mu meanwhile.
func (d *database) eachRecord(visit func(s engine.Space, key, value []byte)) error {
	return d.eachRow(keys.Data, visit)
}

func (d *database) eachRow(of keys.Prefix, visit func(s engine.Space, key, value []byte)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.engine.Spaces()[1:] {
		view, err := d.engine.View(s)
		if err != nil {
			return err
		}
		it, err := view.Iterate(of.Bounds())
		view.Release()
		if err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			visit(s, it.Key(), it.Value())
		}
		it.Close()
	}
	return nil
}

// openDatabase is a simulated store's handle on its database. Its writes block or fail while a disk fault is injected
// into the simulated machine.
type openDatabase struct {
	*mem.Engine
	database *database
	life     context.Context
	machine  *machine
}

var errKilled = errors.New("the process was killed")

func (e *openDatabase) awaitDisk() error {
	for e.machine.has(pairs.HungDisk) && e.life.Err() == nil {
		time.Sleep(troubleInterval) // in virtual time
	}
	switch {
	case e.life.Err() != nil:
		return errKilled
	case e.machine.has(pairs.FullDisk):
		return diskspace.ErrFull
	}
	return nil
}

func (e *openDatabase) Commit(b engine.Batch, sync bool) error {
	if err := e.awaitDisk(); err != nil {
		return err
	}
	return e.Engine.Commit(b, sync)
}

func (e *openDatabase) Sync() error {
	if err := e.awaitDisk(); err != nil {
		return err
	}
	return e.Engine.Sync()
}

func (e *openDatabase) CreateSpace() (engine.Space, error) {
	if err := e.awaitDisk(); err != nil {
		return 0, err
	}
	return e.Engine.CreateSpace()
}

func (e *openDatabase) DropSpace(s engine.Space) error {
	if err := e.awaitDisk(); err != nil {
		return err
	}
	return e.Engine.DropSpace(s)
}

func (e *openDatabase) Import() (engine.Importer, error) {
	importer, err := e.Engine.Import()
	return &slowImporter{Importer: importer, engine: e}, err
}

// Close does nothing, so that the test can still inspect the data of a stopped simulated store. The store's exit is
// simulated as a process crash when the database is next opened.
func (e *openDatabase) Close() error { return nil }

type slowImporter struct {
	engine.Importer
	engine *openDatabase
	begun  bool
}

func (i *slowImporter) Add(key, value []byte) error {
	if !i.begun && pause(i.engine.life, cmp.Or(i.engine.machine.layout.importTakes, importTakes)) != nil {
		return errKilled
	}
	i.begun = true
	return i.Importer.Add(key, value)
}

func (i *slowImporter) Finish() (engine.Space, error) {
	if err := i.engine.awaitDisk(); err != nil {
		return 0, err
	}
	return i.Importer.Finish()
}
