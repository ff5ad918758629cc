package fsm

import (
	"bytes"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// ErrNoRoom is returned by ReadChanged if the caller cannot reserve memory for even the first record of the response.
var ErrNoRoom = errors.New("there is no room for the page")

// getter reads single values of a shard's space. The caller owns the returned bytes.
type getter interface {
	Get(key []byte) (value []byte, ok bool, err error)
}

// Pinned preserves the state of a shard at one moment, so that a backup can read it. View holds the data. History
// says which recent writes are recorded in that view.
type Pinned struct {
	View    engine.FixedView
	History History
	// TimeMs is the shard's time in the view. It decides which records count as expired.
	TimeMs uint64
}

// ReadChanged returns one page of an incremental backup: records that were written after the version q.After (B9). It
// takes the keys from the shard's history of recent writes, and the values from p.View. An existing key is
// returned once, however often it was written. A deleted key may appear in several pages.
//
// The callback "room" reserves memory for each record. If it returns false, the page ends before that record.
func (p Pinned) ReadChanged(q PageQuery, room func(bytes int) bool) (*kvpb.ScanPageResponse, error) {
	if !p.History.Recording || q.After < p.History.Floor {
		return nil, ErrHistoryGone
	}
	q.MaxBytes = changedHistoryBytes
	history, err := readPage(p.View, &p.History, &q)
	if err != nil {
		return nil, err
	}
	changes, last, err := parseChanges(history.Changes)
	if err != nil {
		return nil, err
	}
	page, size := &kvpb.ScanPageResponse{Reached: history.Reached}, 0
	for i := range changes {
		c := &changes[i]
		if last[string(c.Key)] != c.version {
			continue
		}
		record, err := p.recordAfter(c)
		if err != nil {
			return nil, err
		}
		if record == nil {
			continue
		}
		if size >= changedRecordBytes || !room(len(record.Key)+len(record.Value)) {
			if size == 0 {
				return nil, ErrNoRoom
			}
			page.Reached.Version, changes = c.version-1, changes[:i]
			break
		}
		size += len(record.Key) + len(record.Value)
		page.Records = append(page.Records, record)
	}
	if page.Reached.Version >= p.History.Version {
		page.Reached = nil
	}
	page.Edits, err = composeEdits(changes)
	return page, err
}

type versionedChange struct {
	keys.Change
	version uint64
}

// parseChanges decodes a page of the change history. It also returns a map from each key to the version of that key's
// last change in the page.
func parseChanges(encoded []byte) (changes []versionedChange, last map[string]uint64, err error) {
	last = map[string]uint64{}
	for page := (keys.Page{Bytes: encoded}); len(page.Bytes) > 0; {
		var c keys.Change
		if err := page.Next(&c); err != nil {
			return nil, nil, err
		}
		changes = append(changes, versionedChange{c, page.Version})
		last[string(c.Key)] = page.Version
	}
	return changes, last, nil
}

// recordAfter returns the record that a backup must store for the change c. It returns nil if a later write has
// superseded c.
//
// An expired key is reported as deleted. Otherwise a restore would bring back its value from an earlier backup. A
// collection is also reported as deleted while it is still being restored or imported.
func (p Pinned) recordAfter(c *versionedChange) (*kvpb.Record, error) {
	deletion := &kvpb.Record{Key: bytes.Clone(c.Key), Deleted: true}
	value, ok, err := p.View.Get(keys.AppendData(nil, c.Key))
	if err != nil || (!ok && !c.Deleted) {
		return nil, err
	}
	if !ok {
		return deletion, nil
	}
	r, err := keys.ParseRecord(value)
	switch {
	case err != nil, r.Version != c.version:
		return nil, err
	case r.Expired(p.TimeMs), r.IsCollection() && collection.IsLoading(r.Value):
		return deletion, nil
	}
	if r, err = r.Assemble(keys.StoredNodes{Get: p.View.Get, Key: c.Key, ID: r.Collection}); err != nil {
		return nil, err
	}
	record := &kvpb.Record{Key: deletion.Key, Version: r.Version, ExpiryMs: r.Expiry, Type: kvpb.ValueType(r.Type)}
	if !r.IsHead() {
		record.Value = r.Value
	} else if piece, whole := collection.PieceInHead(r.Type, r.Value); whole {
		record.Value = collection.AppendPiece(nil, &piece)
	}
	return record, nil
}

// composeEdits merges the edits in the given changes into one edit per collection. An edit says which elements one
// write has changed.
//
// Some writes have no edit, and edits cannot be merged across such a write. Merging then starts over with the next
// edit. FromVersion tells the caller to which version of the collection the merged edit applies.
func composeEdits(changes []versionedChange) ([]*kvpb.CollectionEdit, error) {
	type composed struct {
		message *kvpb.CollectionEdit
		series  edit.Series
	}
	var all []*composed
	byKey := map[string]*composed{}
	for i := range changes {
		c := &changes[i]
		if c.EditAge == 0 {
			continue
		}
		e, err := edit.Parse(c.Edit)
		if err != nil {
			return nil, err
		}
		of := byKey[string(c.Key)]
		if of == nil {
			of = &composed{}
			all, byKey[string(c.Key)] = append(all, of), of
		}
		if from := c.version - c.EditAge; of.message.GetToVersion() != from {
			*of = composed{message: &kvpb.CollectionEdit{Key: slices.Clone(c.Key), FromVersion: from}}
		}
		of.message.ToVersion = c.version
		of.series.Add(e)
	}
	messages := make([]*kvpb.CollectionEdit, len(all))
	for i, of := range all {
		of.message.Runs = of.series.Edit().Append(nil)
		messages[i] = of.message
	}
	return messages, nil
}
