package rocks

import (
	"fmt"
	"strconv"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// CreateSpace assigns a spare family to a new space, by a synced mark. Without a spare it
// creates a family, which blocks all writes of the store.
func (e *Engine) CreateSpace() (engine.Space, error) { return e.createSpace(e.config.MaxFamilies) }

// createSpace is CreateSpace with the given limit on the number of spaces.
func (e *Engine) createSpace(most int) (engine.Space, error) {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	if e.spaceCount() >= most {
		return 0, fmt.Errorf("%w: %s has %d, as many as max-replicas allows", engine.ErrSpaceLimit, e.config.Dir, most)
	}
	if len(e.spares) == 0 {
		if err := e.makeSpare(); err != nil {
			return 0, err
		}
	}
	f := e.spares[0]
	f.space = engine.Space(e.nextSerial())
	if err := e.markTaken(f); err != nil {
		return 0, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = e.spares[1:]
	e.spaces[f.space] = f
	return f.space, nil
}

// markTaken persists which space a family holds, and that the space's number is used.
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
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	made := 0
	for ; made < most && len(e.spares) < e.targetSpares(); made++ {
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
	number := e.nextSerial()
	h, err := e.db.CreateColumnFamily(e.options.db, name(number))
	if err != nil {
		return e.fail("make "+name(number), err)
	}
	e.addSpare(newFamily(e, number, h))
	return nil
}

func (e *Engine) addSpare(f *family) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = append(e.spares, f)
}

// The functions below need no mu: their callers hold familiesMu, as all writers do.

// nextSerial returns a number that no family and no space has had. A family's is
// remembered by its name, a space's by its mark.
func (e *Engine) nextSerial() uint32 {
	e.serial++
	invariant.True(e.serial != 0, "rocks: out of serial numbers")
	return e.serial
}

// spaceCount counts the spaces beside Local.
func (e *Engine) spaceCount() int { return len(e.spaces) - 1 }

// targetSpares is how many spares there should be.
func (e *Engine) targetSpares() int {
	return min(e.config.SpareFamilies, e.config.MaxFamilies-e.spaceCount())
}
