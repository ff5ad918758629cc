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

// ErrNoRoom says that the caller of ReadChanged did not grant the bytes for even the first record of a page.
var ErrNoRoom = errors.New("there is no room for the page")

// getter reads single values of a shard's space. The caller owns the returned bytes.
type getter interface {
	Get(key []byte) (value []byte, ok bool, err error)
}

// seeker implements getter with an iterator, because a snapshot has no Get method.
type seeker struct{ engine.Iterator }

func (s seeker) Get(key []byte) ([]byte, bool, error) {
	if !s.SeekGE(key) || !bytes.Equal(s.Key(), key) {
		return nil, false, s.Err()
	}
	return bytes.Clone(s.Value()), true, nil
}

// Pinned holds a snapshot of a shard, with the shard's change history and time at the same moment.
type Pinned struct {
	Snapshot engine.Snapshot
	History  History
	// TimeMs is the shard's time at the snapshot. It decides which records count as expired.
	TimeMs uint64
}

// ReadChanged returns a page of the records that were written after the version q.After (B9). The change history
// names the keys, and the snapshot supplies their records. A record is returned only for its key's last change, so
// that a key which is written all the time is sent once. The callback room is asked for the bytes of each record, and
// the page ends when the callback refuses.
func (p Pinned) ReadChanged(q PageQuery, room func(bytes int) bool) (*kvpb.ScanPageResponse, error) {
	if !p.History.Recording || q.After < p.History.Floor {
		return nil, ErrHistoryGone
	}
	it, err := p.Snapshot.Iterate(nil, nil)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	q.MaxBytes = changedHistoryBytes
	history, err := readPage(seeker{it}, &p.History, &q)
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
		record, err := p.recordAfter(seeker{it}, c)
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

// parseChanges decodes changes, and also returns the version of each key's last change among them.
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

// recordAfter returns the record of a key as the change c left it, or nil if a later change has replaced that record.
// An expired record is returned as a deletion, because otherwise a restore would bring back the key's previous value.
// A half-loaded collection is returned as a deletion too.
func (p Pinned) recordAfter(from getter, c *versionedChange) (*kvpb.Record, error) {
	deletion := &kvpb.Record{Key: bytes.Clone(c.Key), Deleted: true}
	value, ok, err := from.Get(keys.AppendData(nil, c.Key))
	if err != nil || !ok && !c.Deleted {
		return nil, err
	}
	if !ok {
		return deletion, nil
	}
	r, err := keys.ParseRecord(value)
	switch {
	case err != nil, r.Version != c.version:
		return nil, err
	case r.Expired(p.TimeMs), r.IsHead() && collection.IsLoading(r.Value):
		return deletion, nil
	}
	record := &kvpb.Record{Key: deletion.Key, Version: r.Version, ExpiryMs: r.Expiry, Type: kvpb.ValueType(r.Type)}
	if !r.IsHead() {
		record.Value = r.Value
	} else if piece, whole := collection.PieceInHead(r.Type, r.Value); whole {
		record.Value = collection.AppendPiece(nil, &piece)
	}
	return record, nil
}

// composeEdits combines the edits in the changes into one edit for each collection. If one of a collection's changes
// has no edit, the collection's next edit starts a new combination, and its earlier edits are dropped.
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
