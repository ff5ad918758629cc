package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// The stored formats of the history. Numbers are u64, little endian.
//
//	a record    format u8, first and last version, time, recorded bytes, the changes (keys.Change)
//	its bounds  format u8, recording u8, first number, floor, trimmed bytes; in format 2 the end of the hold
const (
	historyFormat     = 1
	heldBoundsFormat  = 2
	historyHeadBytes  = 1 + 4*8
	historyBoundBytes = 2 + 3*8
)

// historyRecord holds changes with consecutive versions.
type historyRecord struct {
	first, last   uint64 // the versions of the first and the last change
	time          uint64 // the shard's time at the last change
	recordedBytes uint64 // the total size of all changes recorded up to the last change
	changes       []byte
}

// errTrimmed says that a record of the history does not exist.
var errTrimmed = errors.New("a record of the history is missing")

func (r *historyRecord) appendTo(b []byte) []byte {
	b = append(b, historyFormat)
	for _, v := range [...]uint64{r.first, r.last, r.time, r.recordedBytes} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return append(b, r.changes...)
}

// parseHistoryRecord decodes a record; its changes point into b.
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

// readBounds reads the stored bounds of the change history. The returned History does not yet count the stored
// records.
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
