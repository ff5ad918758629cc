package daemons

import (
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
)

// errBadBlock is the error for a simulated corrupt disk block. Only iterators and the verification of files return
// it. Gets need not simulate it, because only old keys are corrupted, and the workload never reads those with a get.
var errBadBlock = fmt.Errorf("%w: a simulated bad block", engine.ErrDamaged)

func (e *openDatabase) View(s engine.Space) (engine.View, error) {
	v, err := e.Engine.View(s)
	if err != nil {
		return nil, err
	}
	return view{v, blocks{e.database, s}}, nil
}

func (e *openDatabase) FixedView(s engine.Space) (engine.FixedView, error) {
	fixed, err := e.Engine.FixedView(s)
	if err != nil {
		return nil, err
	}
	return fixedView{fixed, blocks{e.database, s}}, nil
}

// blocks simulates the disk blocks that hold one replica's data. One of the blocks may be corrupt.
type blocks struct {
	database *database
	space    engine.Space
}

func (b blocks) wrap(it engine.Iterator, err error) (engine.Iterator, error) {
	if bad := b.database.badKey(b.space); err == nil && bad != "" {
		return &iterator{Iterator: it, badKey: bad}, nil
	}
	return it, err
}

type view struct {
	engine.View
	blocks
}

func (v view) Iterate(lower, upper []byte) (engine.Iterator, error) {
	return v.wrap(v.View.Iterate(lower, upper))
}

func (v view) Export() (engine.Iterator, error) { return v.wrap(v.View.Export()) }

func (v view) CheckFiles(_, _ []byte) error {
	if v.database.badKey(v.space) != "" {
		return errBadBlock
	}
	return nil
}

type fixedView struct {
	engine.FixedView
	blocks
}

func (s fixedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	return s.wrap(s.FixedView.Iterate(lower, upper))
}

// iterator simulates a corrupt disk block: it fails when it reaches badKey.
type iterator struct {
	engine.Iterator
	badKey string
}

func (i *iterator) First() bool            { return i.Iterator.First() && i.Valid() }
func (i *iterator) Last() bool             { return i.Iterator.Last() && i.Valid() }
func (i *iterator) SeekGE(key []byte) bool { return i.Iterator.SeekGE(key) && i.Valid() }
func (i *iterator) SeekLT(key []byte) bool { return i.Iterator.SeekLT(key) && i.Valid() }
func (i *iterator) Next() bool             { return i.Valid() && i.Iterator.Next() && i.Valid() }
func (i *iterator) Prev() bool             { return i.Valid() && i.Iterator.Prev() && i.Valid() }
func (i *iterator) Valid() bool            { return i.Iterator.Valid() && string(i.Key()) != i.badKey }

func (i *iterator) Err() error {
	if i.Iterator.Valid() && !i.Valid() {
		return errBadBlock
	}
	return i.Iterator.Err()
}
