package load

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// headerBytes is the size of the stamp with which a value begins, if the value is large enough. The stamp holds the
// run's ID, the key's index and the write's sequence number. The value's remaining bytes are derived from the stamp.
const headerBytes = 24

type stamp struct{ run, index, sequence uint64 }

// value returns the value of the given size for the write that this stamp identifies.
func (s stamp) value(size int) []byte {
	b := make([]byte, size)
	rest := b
	if size >= headerBytes {
		binary.LittleEndian.PutUint64(b[0:], s.run)
		binary.LittleEndian.PutUint64(b[8:], s.index)
		binary.LittleEndian.PutUint64(b[16:], s.sequence)
		rest = b[headerBytes:]
	}
	workload.Filler(rest, s.run^s.index*0x9e3779b97f4a7c15^s.sequence<<1)
	return b
}

// stampOf reads the stamp at the start of a value. The second result is false unless the whole value is exactly what
// that stamp generates.
func stampOf(value []byte, size int) (s stamp, ok bool) {
	if len(value) != size || size < headerBytes {
		return stamp{}, false
	}
	s.run = binary.LittleEndian.Uint64(value[0:])
	s.index = binary.LittleEndian.Uint64(value[8:])
	s.sequence = binary.LittleEndian.Uint64(value[16:])
	return s, bytes.Equal(value, s.value(size))
}
