package localspace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Copy is the data of one shard in a store's database.
type Copy struct {
	// State is the input from which package coverage decides whether the copy may be deleted.
	State *metapb.CopyState
	Space engine.Space
	Bytes uint64
	// Kept says that the copy belongs to no replica, and waits for an administrator.
	Kept bool
	// Ended says that the copy's shard has split.
	Ended bool
}

// Inventory lists the copies of shard data in a database that no store is running on. The replicas' copies come
// first, followed by the copies that are kept for an administrator. Inventory writes nothing.
func Inventory(e engine.Engine) ([]Copy, error) {
	view, err := e.View(engine.Local)
	if err != nil {
		return nil, fmt.Errorf("open the local space: %w", err)
	}
	l := &Records{engine: e, view: view}
	defer l.Close()
	rows, err := l.Replicas()
	if err != nil {
		return nil, fmt.Errorf("read the catalogue: %w", err)
	}
	var all []Copy
	for _, row := range rows {
		if row.Space == 0 {
			continue
		}
		c, err := l.DescribeCopy(row)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	kept, err := l.Kept()
	for _, r := range kept {
		if space := engine.Space(r.Space); slices.Contains(e.Spaces(), space) {
			all = append(all, Copy{State: r.State, Space: space, Bytes: r.Bytes, Kept: true})
		}
	}
	return all, err
}

// DescribeCopy reads where a replica's data stands in the history of its shard.
func (l *Records) DescribeCopy(row *localpb.Replica) (Copy, error) {
	view, err := l.engine.View(engine.Space(row.Space))
	if err != nil {
		return Copy{}, fmt.Errorf("open the space of shard %d: %w", row.Shard.Id, err)
	}
	defer view.Release()
	c := Copy{Space: view.Space(), Bytes: view.Size().Bytes}
	state, conf, err := fsm.Load(view)
	if errors.Is(err, engine.ErrDamaged) {
		c.State = &metapb.CopyState{Shard: row.Shard.Id, Generation: cmp.Or(row.Seal.GetGeneration(), row.Shard.Generation), Unreadable: true}
		return c, nil
	}
	if err != nil {
		return Copy{}, fmt.Errorf("shard %d: %w", row.Shard.Id, err)
	}
	last := state.Applied
	if conf.End != nil { // entries after the split that ended the shard have no effect
		c.Ended, last = true, conf.End.At
	}
	acknowledged, err := l.acknowledgedIndex(row, &state)
	c.State = &metapb.CopyState{
		Shard: row.Shard.Id, Generation: state.Generation, Index: last.Index, Term: last.Term,
		Acknowledged: min(acknowledged, last.Index), Base: row.Shard.Formation.BaseOf(state.Generation), Empty: state.Sequence == 0,
	}
	return c, err
}

// acknowledgedIndex returns the highest log index that may have been acknowledged to clients (R64). That is the
// replica's applied index, unless the replica followed a leader that reports how far it has synced.
func (l *Records) acknowledgedIndex(row *localpb.Replica, state *fsm.State) (uint64, error) {
	followed := state.LastLeader.Term == state.Applied.Term && state.LastLeader.Leader.Store() != ident.PeerID(row.Peer).Store()
	if !followed || state.Level < level.Repair {
		return state.Applied.Index, nil
	}
	record := &localpb.Acknowledged{}
	if _, err := l.read(numberedKey(acknowledgedPrefix, row.Shard.Id), record); err != nil || record.Generation != state.Generation {
		return 0, err
	}
	return record.Index, nil
}

// PutKept records that a space belongs to no replica, but must stay until an administrator discards it (R63).
func PutKept(b engine.Batch, r *localpb.Kept) {
	r.Format = Format
	put(b, numberedKey(keptPrefix, uint64(r.Space)), r)
}

// DropKept deletes the record that keeps a space for an administrator.
func DropKept(b engine.Batch, space engine.Space) {
	b.Delete(engine.Local, numberedKey(keptPrefix, uint64(space)))
}

// Kept reads the records of the spaces that are kept for an administrator, in the order of the spaces' numbers.
func (l *Records) Kept() (all []*localpb.Kept, err error) {
	err = l.each(keptPrefix, func(_ uint64, value []byte) error {
		r := &localpb.Kept{}
		all = append(all, r)
		return parse(value, r)
	})
	return all, err
}
