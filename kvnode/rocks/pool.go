package rocks

import (
	"fmt"
	"strconv"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// CreateSpace assigns an empty column family to a new space, and writes a record of the assignment. If no empty
// family is ready, it first creates some, which blocks the store's writes.
//
// The record needs no sync. Any batch that refers to the new space comes later in the write-ahead log. So if such a
// batch survives a crash, the record survives too (R39a).
func (e *Engine) CreateSpace() (engine.Space, error) {
	return e.createSpace(e.config.MaxFamilies, e.options.write)
}

// createSpace creates a space, and assigns an empty column family to it. The first parameter is the maximum number of
// spaces. The second holds the write options for saving the assignment, with or without a sync.
func (e *Engine) createSpace(most int, marking *grocksdb.WriteOptions) (engine.Space, error) {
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
		// Create empty column families for this space and future ones. targetSpares returns zero at the limit
		// MaxFamilies. Create one family even then, because Engine.Import may exceed that limit.
		if err := e.makeSpares(max(1, e.targetSpares())); err != nil {
			return 0, err
		}
	}
	f := e.spares[0]
	f.space = engine.Space(e.nextSerial())
	if err := e.markTaken(f, marking); err != nil {
		return 0, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = e.spares[1:]
	e.spaces[f.space] = f
	return f.space, nil
}

// markTaken persists which space the column family holds. It also saves the space's number as the highest so far, so
// that the number is never reused.
func (e *Engine) markTaken(f *family, o *grocksdb.WriteOptions) error {
	space := strconv.AppendUint(nil, uint64(f.space), 10)
	b := grocksdb.NewWriteBatch()
	defer b.Destroy()
	b.PutCF(e.own.handle, markOf(f.number), space)
	b.PutCF(e.own.handle, []byte(serialKey), space)
	if err := e.db.Write(o, b); err != nil {
		return e.fail("mark a space as taken", err)
	}
	return nil
}

// refill tops up the pool of spares. It returns how many it has created.
func (e *Engine) refill() (int, error) {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return 0, err
	}
	missing := e.targetSpares() - len(e.spares)
	if missing <= 0 {
		return 0, nil
	}
	if err := e.makeSpares(missing); err != nil {
		return 0, err
	}
	return missing, nil
}

// makeSpares creates spares. It creates them all in one call to RocksDB, because each call blocks writes for about the
// same time, however many families it creates. The spares are not recorded anywhere: at startup, every empty family
// without a space counts as a spare.
func (e *Engine) makeSpares(count int) error {
	if err := e.needManifestRoom(); err != nil {
		return err
	}
	numbers, names := make([]uint32, count), make([]string, count)
	for i := range count {
		numbers[i] = e.nextSerial()
		names[i] = name(numbers[i])
	}
	handles, err := e.createFamilies(names)
	for i, h := range handles { // Keep the handles even after an error, so that Close destroys them.
		e.addSpare(newFamily(e, numbers[i], h))
	}
	if err != nil {
		return e.fail("make spare column families", err)
	}
	return nil
}

func (e *Engine) addSpare(f *family) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spares = append(e.spares, f)
}

// The functions below need not lock e.mu. Their callers hold e.familiesMu, as does all code that changes the set of
// families.

// nextSerial returns a number that no column family and no space has had. It saves nothing itself. The number is
// later stored in a new family's name, or in the record that assigns a family to a new space.
func (e *Engine) nextSerial() uint32 {
	e.serial++
	invariant.True(e.serial != 0, "rocks: out of serial numbers")
	return e.serial
}

// spaceCount counts the spaces other than engine.Local.
func (e *Engine) spaceCount() int { return len(e.spaces) - 1 }

// targetSpares returns how many empty column families should be ready for new spaces.
func (e *Engine) targetSpares() int {
	return min(e.config.SpareFamilies, e.config.MaxFamilies-e.spaceCount())
}
