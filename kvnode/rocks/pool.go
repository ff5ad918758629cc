package rocks

import (
	"fmt"
	"strconv"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// CreateSpace gives a spare family away, by a synced mark. It makes one first
// if there is none to spare, and that blocks all writes of the store.
func (e *Engine) CreateSpace() (engine.Space, error) { return e.createSpace(e.config.MaxFamilies) }

// createSpace does so unless there are as many as most.
func (e *Engine) createSpace(most int) (engine.Space, error) {
	e.making.Lock()
	defer e.making.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	if e.taken() >= most {
		return 0, fmt.Errorf("%w: %s has %d, as many as max-replicas allows", engine.ErrSpaceLimit, e.config.Dir, most)
	}
	if len(e.spares) == 0 {
		if err := e.makeSpare(); err != nil {
			return 0, err
		}
	}
	f := e.spares[0]
	f.space = engine.Space(e.next())
	if err := e.markTaken(f); err != nil {
		return 0, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = e.spares[1:]
	e.spaces[f.space] = f
	return f.space, nil
}

// markTaken notes which space a family holds, and with it that its number is
// taken for good.
func (e *Engine) markTaken(f *family) error {
	space := strconv.AppendUint(nil, uint64(f.space), 10)
	b := grocksdb.NewWriteBatch()
	defer b.Destroy()
	b.PutCF(e.own.handle, markOf(f.number), space)
	b.PutCF(e.own.handle, []byte(serialKey), space)
	if err := e.db.Write(e.options.sync, b); err != nil {
		return e.fail("mark a space as taken", err)
	}
	return nil
}

// Refill makes spare families, at most so many, until the configured number is
// there. It returns how many it made. Each blocks all writes of the store for
// milliseconds.
func (e *Engine) Refill(most int) (int, error) {
	e.making.Lock()
	defer e.making.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	made := 0
	for ; made < most && len(e.spares) < e.wanted(); made++ {
		if err := e.makeSpare(); err != nil {
			return made, err
		}
	}
	return made, nil
}

// makeSpare makes a family.
func (e *Engine) makeSpare() error {
	if err := e.needManifestRoom(); err != nil {
		return err
	}
	number := e.next()
	h, err := e.db.CreateColumnFamily(e.options.db, name(number))
	if err != nil {
		return e.fail("make "+name(number), err)
	}
	e.spare(newFamily(e, number, h))
	return nil
}

func (e *Engine) spare(f *family) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = append(e.spares, f)
}

// What follows reads the families without mu: only holders of making, as the
// callers are, change them.

// next returns a number that no family and no space has had. A family's is
// remembered by its name, a space's by its mark.
func (e *Engine) next() uint32 {
	e.serial++
	invariant.True(e.serial != 0, "rocks: out of serial numbers")
	return e.serial
}

// taken counts the spaces beside Local.
func (e *Engine) taken() int { return len(e.spaces) - 1 }

// wanted is how many spares there should be.
func (e *Engine) wanted() int { return min(e.config.SpareFamilies, e.config.MaxFamilies-e.taken()) }
