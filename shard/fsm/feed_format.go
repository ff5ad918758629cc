package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// A shard stores its history of recent writes as a series of records, plus one record of metadata. Each begins with a
// format byte. Numbers are u64, little endian.
//   - A history record continues with the fields of historyRecord: first, last, time, recordedBytes and the encoded
//     changes (keys.Change).
//   - The metadata, under keys.HistoryBounds, continues with fields of History: Recording (u8), First, Floor and
//     trimmedBytes. Format 2 adds HeldUntilMs.
const (
	historyFormat     = 1
	heldBoundsFormat  = 2
	historyHeadBytes  = 1 + 4*8
	historyBoundBytes = 2 + 3*8
)

// historyRecord is one record of a shard's change history. It describes a series of writes with consecutive versions.
type historyRecord struct {
	first, last   uint64 // the versions of the first and the last change
	time          uint64 // the shard's time at the last change
	recordedBytes uint64 // the total size of the changes in this record and all earlier ones
	changes       []byte
}

// errTrimmed means that a record of the change history is missing, normally because it was old and has been deleted.
var errTrimmed = errors.New("a record of the history is missing")

func (r *historyRecord) appendTo(b []byte) []byte {
	b = append(b, historyFormat)
	for _, v := range [...]uint64{r.first, r.last, r.time, r.recordedBytes} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return append(b, r.changes...)
}

// The result shares memory with b.
func parseHistoryRecord(b []byte) (historyRecord, error) {
	if err := keys.CheckFormat(b, historyFormat); err != nil {
		return historyRecord{}, fmt.Errorf("a record of the history: %w", err)
	}
	if len(b) <= historyHeadBytes {
		return historyRecord{}, fmt.Errorf("a record of the history has only %d bytes", len(b))
	}
	p := parser{rest: b[1:]}
	r := historyRecord{first: p.uint64(), last: p.uint64(), time: p.uint64(), recordedBytes: p.uint64()}
	r.changes = p.rest
	return r, nil
}

func readHistoryRecord(view getter, number uint64) (historyRecord, error) {
	value, ok, err := view.Get(keys.AppendHistory(nil, number))
	switch {
	case err != nil:
		return historyRecord{}, err
	case !ok:
		return historyRecord{}, errTrimmed
	}
	return parseHistoryRecord(value)
}

func (h *History) encodeBounds() []byte {
	b := append(make([]byte, 0, historyBoundBytes), historyFormat, 0)
	if h.Recording {
		b[1] = 1
	}
	for _, v := range [...]uint64{h.First, h.Floor, h.trimmedBytes} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if h.HeldUntilMs != 0 {
		b[0] = heldBoundsFormat
		b = binary.LittleEndian.AppendUint64(b, h.HeldUntilMs)
	}
	return b
}

// readBounds reads the stored metadata of the change history, which says where the history begins. That metadata does
// not say where the history ends. So History.Next and History.recordedBytes are set as if the history were empty.
func readBounds(view engine.View) (History, error) {
	b, ok, err := view.Get(keys.HistoryBounds)
	if err != nil || !ok {
		return History{}, err
	}
	if err := keys.CheckFormat(b, heldBoundsFormat); err != nil {
		return History{}, fmt.Errorf("the bounds of the history: %w", err)
	}
	held, size := b[0] == heldBoundsFormat, historyBoundBytes
	if held {
		size += 8
	}
	if len(b) != size {
		return History{}, fmt.Errorf("the bounds of the history have %d bytes", len(b))
	}
	p := parser{rest: b[2:]}
	h := History{Recording: b[1] == 1, First: p.uint64(), Floor: p.uint64(), trimmedBytes: p.uint64()}
	if held {
		h.HeldUntilMs = p.uint64()
	}
	h.Next, h.recordedBytes = h.First, h.trimmedBytes
	return h, nil
}
