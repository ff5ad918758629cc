package rocks

import (
	"fmt"
	"strconv"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// CreateSpace assigns a spare column family to a new space, and records that in the family's familyMark. If no spare
// is left, CreateSpace first creates all missing spares, which blocks the writes of the store.
//
// The familyMark needs no sync of its own. It precedes every batch that writes to the space or records the space's
// number, and the write-ahead log is recovered in order (R39a).
func (e *Engine) CreateSpace() (engine.Space, error) {
	return e.createSpace(e.config.MaxFamilies, e.options.write)
}

// createSpace is like CreateSpace, but takes the maximum number of spaces, and the options for writing the
// familyMark.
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
		// Make at least one spare family. With MaxFamilies spaces, targetSpares returns zero, but an import may
		// exceed that limit.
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

// markTaken records which space a family holds, and that the space's number is used.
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

// refill creates the spare column families that are missing, and returns their number.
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

// makeSpares creates spare column families in one call, which blocks all writes about as long as creating a single
// family would. Spares need no record: at a start, each empty family without a familyMark counts as a spare.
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

// nextSerial returns a number that no column family and no space has had. A family's number is stored in the family's
// name, and a space's number in the familyMark record.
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
