package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// Track is a durable queue of the writes that a splitting shard has yet to pass on to its children (S7, S10).
//
// The children begin as copies of the parent's state at the start of the split. The parent keeps serving, and appends
// each later write of its data or change history to the queue, in the same batch. Replay atomically moves writes from
// the queue to the children. So a crash neither loses nor repeats a write.
//
// The queue's records are read by number, because an iterator would sort the memtable and step over many tombstones.
// The queue has its own engine space, which is not replicated. Its keys and values are:
//
//	'p'            the fields first, next and backlog, each as u64
//	'w' + number   writes: kind (u8), length and key, and except for a delete, length and value
//
// A Track belongs to the parent's applier. Each method updates the Track at once, without waiting for the batch to be
// committed.
type Track struct {
	space       engine.Space
	first, next uint64
	backlog     uint64 // the total size of the writes in the queue, in bytes
}

var trackPositionKey = []byte{'p'}

const (
	// During a split, the parent shard saves a copy of each new write, to replay it in the child shards (see Track).
	// Several writes share one engine record. A record is full once it reaches trackRecordBytes.
	trackRecordBytes = 256 << 10

	trackedPut    = 1
	trackedDelete = 2
	trackedCount  = 3
)

// OpenTrack opens the queue of writes that a split has yet to apply to its children. If the given space is empty, so
// is the queue.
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

// Backlog is the size in bytes of the writes that the split has yet to apply to its children.
func (t *Track) Backlog() uint64 { return t.backlog }

// Flush must be called instead of Machine.Flush while the shard is being split. It flushes the machine, and also
// queues the machine's writes, to be applied to the child shards later.
func (t *Track) Flush(m *Machine, b engine.Batch) error {
	tracked := &trackedBatch{Batch: b, track: t}
	before := t.next
	for i := range m.counters.changes {
		change := &m.counters.changes[i]
		m.value = change.appendTo(m.value[:0])
		tracked.append(trackedCount, change.namespace.key, m.value)
		tracked.closeIfFull()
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

// trackedBatch wraps the engine batch of a shard that is being split. It forwards all writes, and also queues those
// that must later be applied to the children.
//
// It copies a write before it passes anything on. A staged commit lets other shards run within any write to the engine
// batch (R102), and those reuse the buffer that holds a large value (see [Machine.scratchFor]).
type trackedBatch struct {
	engine.Batch
	track  *Track
	record []byte
}

func (b *trackedBatch) Put(s engine.Space, key, value []byte) {
	b.add(trackedPut, key, value)
	b.Batch.Put(s, key, value)
	b.closeIfFull()
}

func (b *trackedBatch) Delete(s engine.Space, key []byte) {
	b.add(trackedDelete, key, nil)
	b.Batch.Delete(s, key)
	b.closeIfFull()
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
}

func (b *trackedBatch) closeIfFull() {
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

// Replay brings the children of a split up to date. It applies the writes that the parent has made since the split
// began, oldest first, using the batch b. It stops after about "limit" bytes, or when no writes remain.
//
// "own" is a view of the space in which the Track stores those writes. A child whose view is nil is skipped. Commit
// all earlier batches before calling Replay.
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

// replayRecord repeats writes of a splitting shard in its children. "record" holds the encoded writes. The result is
// false if the record is malformed.
//
// The function also updates each child's count of expiring keys. A put in the expiry index adds one, and a delete
// subtracts one. This is exact, because the parent never overwrites an index entry or deletes a missing one.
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

// replayWrite repeats one put or delete of a splitting shard in a child shard, using the batch b. It returns the
// change in the number of entries in the child's expiry index: +1, -1 or 0.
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
