package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// Track is a durable queue of a parent shard's writes since the mark, the log entry that begins a split (S7, S10).
//
// The children are copied from the state at the mark while the parent keeps serving. Each batch that writes the
// parent's hashed records or history also appends those writes to the track. A later batch replays the writes into
// the children, and removes them from the track. After any crash, copy plus track is therefore exactly the parent.
//
// The track's records are numbered and read one by one, because an iterator would sort the memtable and step over the
// tombstones of all earlier records. They have a space of their own, which is not part of the replicated state:
//
//	'p'            the position: u64 first and next number, u64 bytes between them
//	'w' + number   writes, each as u8 kind, sized key and, for a put or a change of counters, sized value
//
// A Track belongs to the parent's applier. Each method updates the Track at once, without waiting for the batch to be
// committed.
type Track struct {
	space       engine.Space
	first, next uint64
	backlog     uint64 // the bytes of the writes that have not been replayed yet
}

var trackPositionKey = []byte{'p'}

const (
	// trackRecordBytes is the size at which a Track closes its current record and begins the next.
	trackRecordBytes = 256 << 10

	trackedPut    = 1
	trackedDelete = 2
	trackedCount  = 3
)

// OpenTrack opens the Track that is stored in a space. An empty space yields an empty Track.
func OpenTrack(view engine.View) (*Track, error) {
	t := &Track{space: view.Space()}
	b, ok, err := view.Get(trackPositionKey)
	if err != nil || !ok {
		return t, err
	}
	r := parser{rest: b}
	t.first, t.next, t.backlog = r.uint64(), r.uint64(), r.uint64()
	if r.short {
		return nil, errors.New("the position of the track is truncated")
	}
	return t, nil
}

// Backlog is the size of the writes that have not been replayed, in bytes.
func (t *Track) Backlog() uint64 { return t.backlog }

// Flush replaces Machine.Flush while the shard is being split. It flushes the machine, and also queues the machine's
// writes for replay in the children.
func (t *Track) Flush(m *Machine, b engine.Batch) error {
	tracked := &trackedBatch{Batch: b, track: t}
	before := t.next
	for i := range m.counters.changes {
		change := &m.counters.changes[i]
		m.value = change.appendTo(m.value[:0])
		tracked.append(trackedCount, change.namespace.key, m.value)
	}
	if err := m.Flush(tracked); err != nil {
		return err
	}
	tracked.closeRecord()
	if t.next != before {
		t.putPosition(b)
	}
	return nil
}

// trackedBatch wraps the engine batch of a shard that is being split. It forwards all writes, and also appends to the
// Track those writes that a child needs.
type trackedBatch struct {
	engine.Batch
	track  *Track
	record []byte
}

func (b *trackedBatch) Put(s engine.Space, key, value []byte) {
	b.Batch.Put(s, key, value)
	b.add(trackedPut, key, value)
}

func (b *trackedBatch) Delete(s engine.Space, key []byte) {
	b.Batch.Delete(s, key)
	b.add(trackedDelete, key, nil)
}

func (b *trackedBatch) add(kind byte, key, value []byte) {
	if _, hashed := keys.HashOf(key); !hashed && !keys.History.Has(key) {
		return
	}
	b.append(kind, key, value)
}

func (b *trackedBatch) append(kind byte, key, value []byte) {
	b.record = appendSized(append(b.record, kind), key)
	if kind != trackedDelete {
		b.record = appendSized(b.record, value)
	}
	if len(b.record) >= trackRecordBytes {
		b.closeRecord()
	}
}

func (b *trackedBatch) closeRecord() {
	if len(b.record) == 0 {
		return
	}
	t := b.track
	b.Batch.Put(t.space, trackKey(t.next), b.record)
	t.next++
	t.backlog += uint64(len(b.record))
	b.record = b.record[:0]
}

func trackKey(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{'w'}, number) }

func (t *Track) putPosition(b engine.Batch) {
	var position []byte
	for _, v := range [...]uint64{t.first, t.next, t.backlog} {
		position = binary.LittleEndian.AppendUint64(position, v)
	}
	b.Put(t.space, trackPositionKey, position)
}

// Replay applies the track's oldest writes to the children, in batch b. It stops when their bytes reach the limit, or
// the track is empty. The parameter own is a view of the track's space. A child whose view is nil is skipped. All
// earlier batches must be committed.
func (t *Track) Replay(b engine.Batch, own engine.View, cut Cut, children [Children]engine.View, limit int) error {
	var expiries [Children]int64 // the change in each child's number of expiring records
	var tallies [Children]tally
	for bytes := 0; bytes < limit && t.first < t.next; t.first++ {
		key := trackKey(t.first)
		record, ok, err := own.Get(key)
		if err != nil {
			return err
		}
		if !ok || !replayRecord(b, record, cut, children, &expiries, &tallies) {
			return fmt.Errorf("record %d of the track is missing or malformed", t.first)
		}
		b.Delete(t.space, key)
		bytes += len(record)
		t.backlog -= uint64(len(record))
	}
	t.putPosition(b)
	for i, child := range children {
		if child == nil {
			continue
		}
		if err := tallies[i].addStored(child); err != nil {
			return err
		}
		tallies[i].put(b, child.Space())
	}
	for i, change := range expiries {
		if change == 0 {
			continue
		}
		count, err := loadExpiryCount(children[i])
		if err != nil {
			return err
		}
		putExpiryCount(b, children[i].Space(), uint64(int64(count)+change))
	}
	return nil
}

// replayRecord applies the writes in one record of the track to the children, and reports whether the record was well
// formed. It counts each child's expiries from the puts and deletes in the expiry index. That count is exact, because
// a machine puts only absent index entries and deletes only present ones.
func replayRecord(b engine.Batch, record []byte, cut Cut, children [Children]engine.View, expiries *[Children]int64, tallies *[Children]tally) bool {
	r := parser{rest: record}
	for len(r.rest) > 0 {
		kind, key := r.byte(), r.bytes()
		var value []byte
		if kind != trackedDelete {
			value = r.bytes()
		}
		if kind == trackedCount && replayCount(key, value, cut, tallies) {
			continue
		}
		recipients := cut.recipientsOf(key)
		if r.short || recipients == [Children]bool{} {
			return false
		}
		for i, inherits := range recipients {
			if inherits && children[i] != nil {
				expiries[i] += replayWrite(b, children[i].Space(), kind, key, value)
			}
		}
	}
	return true
}

// replayWrite adds one put or delete for a child to the batch. It returns the change in the number of entries in the
// child's expiry index.
func replayWrite(b engine.Batch, child engine.Space, kind byte, key, value []byte) int64 {
	change := int64(1)
	if kind == trackedPut {
		b.Put(child, key, value)
	} else {
		b.Delete(child, key)
		change = -1
	}
	if !keys.Expiry.Has(key) {
		return 0
	}
	return change
}
