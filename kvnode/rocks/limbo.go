package rocks

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// Making a family and removing one block all writes of the store, for longer the
// more families there are. So neither happens when somebody asks for it. A space
// is taken from the spares, and the family of a dropped one lies in limbo until
// a loop has emptied it: then it is a spare, wanted or not, for its room on the disk
// is. Only those that are too big for that, or too many, are removed, seldom enough
// that few writes meet it.
const (
	// tendEvery is how often the loop empties a family, and blockEvery how often
	// it makes or removes one.
	tendEvery  = time.Second
	blockEvery = time.Minute
	// maxEmptied bounds the bytes that are worth reading to empty a family.
	maxEmptied = 16 << 20
	// maxLimbo bounds the families in limbo. Beyond it dropping a space removes
	// one at once.
	maxLimbo = 64
)

// droppedMark is the mark of a family whose space was dropped.
const droppedMark = "dropped"

// DropSpace removes a space for good, by a synced mark. The room on the disk is
// free when the loop has come to its family.
func (e *Engine) DropSpace(s engine.Space) error {
	e.making.Lock()
	defer e.making.Unlock()
	if err := e.dropSpace(s); err != nil {
		return err
	}
	if len(e.limbo) <= maxLimbo {
		return nil
	}
	return e.removeOne()
}

func (e *Engine) dropSpace(s engine.Space) error {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return err
	}
	if s == engine.Local {
		return errors.New("rocks: the local space cannot be dropped")
	}
	f := e.spaces[s]
	if f == nil {
		return fmt.Errorf("%w: %d", engine.ErrNoSpace, s)
	}
	if err := e.db.PutCF(e.options.sync, e.own.handle, markOf(f.number), []byte(droppedMark)); err != nil {
		return e.fail("mark a space as dropped", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.spaces, s)
	f.dropped.Store(true)
	e.limbo = append(e.limbo, f)
	return nil
}

// recycle makes a spare of one family in limbo. It reports whether there was one
// fit for it. Spaces come and go meanwhile: to empty a family takes as long as
// RocksDB has other things to do.
func (e *Engine) recycle() (bool, error) {
	e.emptying.Lock()
	defer e.emptying.Unlock()
	defer e.letGoOfEmptied()
	var tried []*family
	for {
		f, err := e.nextToEmpty(tried)
		if err != nil || f == nil {
			return false, err
		}
		emptied, err := e.empty(f)
		if err != nil {
			return false, e.fail("empty "+name(f.number), err)
		}
		if emptied {
			return true, e.useAgain(f)
		}
		tried = append(tried, f)
	}
}

// nextToEmpty returns a family in limbo that nobody reads and that was not tried,
// nil if there is none. Nobody removes it until another is taken.
func (e *Engine) nextToEmpty(tried []*family) (*family, error) {
	e.making.Lock()
	defer e.making.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	at := slices.IndexFunc(e.limbo, func(f *family) bool { return f.idle() && !slices.Contains(tried, f) })
	if at < 0 {
		return nil, nil
	}
	e.emptied = e.limbo[at]
	return e.emptied, nil
}

func (e *Engine) letGoOfEmptied() {
	e.making.Lock()
	defer e.making.Unlock()
	e.emptied = nil
}

// useAgain makes a spare of a family that is empty.
func (e *Engine) useAgain(f *family) error {
	e.making.Lock()
	defer e.making.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.unmark(f.number); err != nil {
		return err
	}
	e.leaveLimbo(slices.Index(e.limbo, f))
	e.spare(newFamily(e, f.number, f.handle))
	return nil
}

// empty deletes all that a family has, down to the table files, so that a spare
// is as good as new. Writes go on meanwhile. Files of the deeper levels go unread;
// if what is left is still much, empty gives up.
func (e *Engine) empty(f *family) (bool, error) {
	if err := e.db.DeleteFileInRangeCF(f.handle, grocksdb.Range{}); err != nil {
		return false, err
	}
	if f.Size().Bytes > maxEmptied {
		return false, nil
	}
	last, ok, err := f.lastKey()
	if err != nil || !ok {
		return err == nil, err
	}
	e.gate.RLock()
	err = e.db.DeleteRangeCF(e.options.write, f.handle, nil, append(last, 0))
	e.gate.RUnlock()
	if err != nil {
		return false, err
	}
	f.compact(grocksdb.Range{}, grocksdb.KForce)
	// Iterators ignore the range deletion, so this sees what the compaction left.
	left, err := f.holdsKeys()
	return !left, err
}

// removeOne removes the family that was dropped first, but not the one that is
// being emptied. It waits for the commits under way, and writes wait for it. On
// a full disk it removes none.
func (e *Engine) removeOne() error {
	at := slices.IndexFunc(e.limbo, func(f *family) bool { return f != e.emptied })
	if at < 0 || e.needManifestRoom() != nil {
		return nil
	}
	f, err := e.remove(at)
	if err != nil {
		return err
	}
	f.letGo()
	// The mark is of no use any more; if a crash keeps it, the next start
	// forgets it.
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.unmark(f.number)
}

func (e *Engine) remove(at int) (*family, error) {
	e.gate.Lock()
	defer e.gate.Unlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	f := e.limbo[at]
	if err := e.db.DropColumnFamily(f.handle); err != nil {
		return nil, e.fail("remove "+name(f.number), err)
	}
	e.leaveLimbo(at)
	return f, nil
}

func (e *Engine) leaveLimbo(i int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.limbo = slices.Delete(e.limbo, i, i+1)
}

// unmark forgets what a family was for. It is empty or gone, so nobody waits for
// this to be durable.
func (e *Engine) unmark(number uint32) error {
	if err := e.db.DeleteCF(e.options.write, e.own.handle, markOf(number)); err != nil {
		return e.fail("forget a dropped space", err)
	}
	return nil
}

// relieve makes one spare that is missing, or else removes one family that was
// not emptied.
func (e *Engine) relieve() error {
	made, err := e.Refill(1)
	if err != nil && !errors.Is(err, ErrDiskFull) || made > 0 {
		return err
	}
	e.making.Lock()
	defer e.making.Unlock()
	return e.removeOne()
}

// tend runs until the engine closes, or a fault has ended writing; the next
// write of the store tells of that.
func (e *Engine) tend() {
	often, seldom := time.NewTicker(tendEvery), time.NewTicker(blockEvery)
	defer often.Stop()
	defer seldom.Stop()
	for {
		var err error
		select {
		case <-e.closing:
			return
		case <-often.C:
			_, err = e.recycle()
		case <-seldom.C:
			err = e.relieve()
		}
		if err != nil {
			return
		}
	}
}
