package load

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// headerBytes is the size of the header at the start of each written value. The header tells a reader which write
// produced the value. It holds the run's random ID, the key's index and the write's sequence number. The remaining
// bytes are generated from these three numbers. A value shorter than headerBytes has no header.
const headerBytes = 24

type stamp struct{ run, index, sequence uint64 }

// The method "value" generates the bytes to store for one write. They begin with the stamp: the run's ID, the key's
// index and the write's sequence number. A reader can thus tell which write it sees. If the size is too small, the
// stamp is left out.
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

// stampOf decodes the stamp at the start of a value. It returns false if the value is corrupt. The stamp determines all
// other bytes of the value, so any corruption can be detected.
func stampOf(value []byte, size int) (s stamp, ok bool) {
	if len(value) != size || size < headerBytes {
		return stamp{}, false
	}
	s.run = binary.LittleEndian.Uint64(value[0:])
	s.index = binary.LittleEndian.Uint64(value[8:])
	s.sequence = binary.LittleEndian.Uint64(value[16:])
	return s, bytes.Equal(value, s.value(size))
}
