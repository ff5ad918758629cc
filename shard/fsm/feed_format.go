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
//     trimmedBytes. Format 2 adds HeldUntilMs. Format 3 adds to that the fields of KeptValues: Keeping (u8), First,
//     Next, recordedBytes and trimmedBytes.
//   - A kept value is stored like a history record of one version, with the value in place of the changes.
const (
	historyFormat     = 1
	heldBoundsFormat  = 2
	keptBoundsFormat  = 3
	keptBoundBytes    = 1 + 4*8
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
	return readNumbered(view, keys.AppendHistory(nil, number))
}

func readKeptValue(view getter, number uint64) (historyRecord, error) {
	return readNumbered(view, keys.AppendKeptValue(nil, number))
}

func readNumbered(view getter, key []byte) (historyRecord, error) {
	value, ok, err := view.Get(key)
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
	hasKept := h.Values != KeptValues{}
	if h.HeldUntilMs != 0 || hasKept {
		b[0] = heldBoundsFormat
		b = binary.LittleEndian.AppendUint64(b, h.HeldUntilMs)
	}
	if hasKept {
		b[0] = keptBoundsFormat
		b = h.Values.appendTo(b)
	}
	return b
}

func (v *KeptValues) appendTo(b []byte) []byte {
	var keeping byte
	if v.Keeping {
		keeping = 1
	}
	b = append(b, keeping)
	for _, n := range [...]uint64{v.First, v.Next, v.recordedBytes, v.trimmedBytes} {
		b = binary.LittleEndian.AppendUint64(b, n)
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
	if err := keys.CheckFormat(b, keptBoundsFormat); err != nil {
		return History{}, fmt.Errorf("the bounds of the history: %w", err)
	}
	held, hasKept, size := b[0] >= heldBoundsFormat, b[0] >= keptBoundsFormat, historyBoundBytes
	if held {
		size += 8
	}
	if hasKept {
		size += keptBoundBytes
	}
	if len(b) != size {
		return History{}, fmt.Errorf("the bounds of the history have %d bytes", len(b))
	}
	p := parser{rest: b[2:]}
	h := History{Recording: b[1] == 1, First: p.uint64(), Floor: p.uint64(), trimmedBytes: p.uint64()}
	if held {
		h.HeldUntilMs = p.uint64()
	}
	if hasKept {
		h.Values = KeptValues{Keeping: p.byte() == 1, First: p.uint64(), Next: p.uint64(), recordedBytes: p.uint64(), trimmedBytes: p.uint64()}
	}
	h.Next, h.recordedBytes = h.First, h.trimmedBytes
	return h, nil
}
