package mem

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidwall/btree/v2"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// disk is the state that survives a crash. The current Engine's mutex guards it.
type disk struct {
	options Options
	next    engine.Space // next is the number of the next new space. It never falls, so no number is used twice.
	spaces  map[engine.Space]*space

	// unsynced is an undo log, with one item for each batch that a simulated machine crash may lose, oldest first.
	// Undoing is cheaper than keeping a second, durable copy of the data, to which every write would be applied too.
	unsynced []undo
	// sequence counts the batches that the disk holds.
	sequence uint64
	journal  journal
}

// space is one key space. Its keys and values are immutable strings, because copies of the tree share them.
type space struct {
	serial engine.Space
	keys   btree.Map[string, string]
}

// undo holds the former state of every key that a batch wrote, in the order of
// its writes.
type undo []former

type former struct {
	space   *space
	key     string
	value   string
	existed bool
}

func newDisk(o Options) *disk {
	return &disk{
		options: o,
		next:    engine.Local + 1,
		spaces:  map[engine.Space]*space{engine.Local: {serial: engine.Local}},
	}
}

func (d *disk) full() bool { return len(d.spaces)-1 >= d.options.MaxSpaces }

func (d *disk) create() engine.Space { return d.register(&space{}) }

// register gives a space its number.
func (d *disk) register(sp *space) engine.Space {
	sp.serial = d.next
	d.next++
	invariant.True(d.next != engine.Local, "mem: out of serial numbers")
	d.spaces[sp.serial] = sp
	return sp.serial
}

// drop removes the space from the disk. Existing views of the space can still read it.
func (d *disk) drop(s engine.Space) { delete(d.spaces, s) }

func (d *disk) list() []engine.Space { return slices.Sorted(maps.Keys(d.spaces)) }

func (d *disk) space(s engine.Space) (*space, error) {
	sp := d.spaces[s]
	if sp == nil {
		return nil, fmt.Errorf("%w: %d", engine.ErrNoSpace, s)
	}
	return sp, nil
}

// check refuses writes that name a space that is not there.
func (d *disk) check(writes []write) error {
	for i, w := range writes {
		if i > 0 && w.space == writes[i-1].space {
			continue
		}
		if _, err := d.space(w.space); err != nil {
			return err
		}
	}
	return nil
}

// apply applies the writes, which disk.check must have accepted.
func (d *disk) apply(writes []write) {
	if len(writes) == 0 {
		return
	}
	back := make(undo, len(writes))
	var sp *space
	for i, w := range writes {
		if sp == nil || sp.serial != w.space {
			sp = d.spaces[w.space]
		}
		back[i] = sp.do(w)
	}
	if len(d.unsynced) == d.options.MaxUnsynced {
		d.unsynced[0] = nil
		d.unsynced = d.unsynced[1:]
	}
	d.unsynced = append(d.unsynced, back)
	d.sequence++
}

// do applies one write, and returns the key's previous state.
func (sp *space) do(w write) former {
	f := former{space: sp, key: w.key}
	if w.deletes {
		f.value, f.existed = sp.keys.Delete(w.key)
	} else {
		f.value, f.existed = sp.keys.Set(w.key, w.value)
	}
	return f
}

func (d *disk) sync() {
	clear(d.unsynced)
	d.unsynced = d.unsynced[:0]
}

// rollback undoes unsynced batches, newest first. The argument says how many of the oldest unsynced batches remain.
func (d *disk) rollback(keep int) {
	invariant.True(0 <= keep && keep <= len(d.unsynced), "mem: kept %d of %d unsynced batches", keep, len(d.unsynced))
	for _, u := range slices.Backward(d.unsynced[keep:]) {
		u.run()
		d.sequence--
	}
	d.journal.truncate(d.sequence)
	d.sync()
}

// run undoes the writes, newest first. Undoing a write to a space that has since been dropped is harmless.
func (u undo) run() {
	for _, f := range slices.Backward(u) {
		if f.existed {
			f.space.keys.Set(f.key, f.value)
		} else {
			f.space.keys.Delete(f.key)
		}
	}
}
