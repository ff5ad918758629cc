package segment

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/miruvor/miruvor/internal/ident"
)

// Manifest is the authoritative list of valid Raft log files (R29a). It is stored in RocksDB with the store's
// metadata. If the list is empty but files exist, the store moves them aside for an administrator to inspect.
type Manifest struct {
	Boot ident.Boot // the boot that wrote the files
	// Sequences has one element for each worker, which says which of that worker's numbered files are valid.
	Sequences []Span
}

// Span says which of one worker's segment files are valid: those numbered from Oldest to Newest, inclusive. It also
// records the worker's write position. The zero Span includes no files.
type Span struct {
	Oldest, Newest uint64
	// Reached is the worker's write position at the time when this Span was saved. If the files end before this
	// position at the next start, they have been replaced by outdated copies.
	Reached Mark
}

// Mark is a position in one worker's series of files: a file number and an offset into that file's records.
type Mark struct {
	Number uint64
	Length uint32
}

const manifestFormat = 1

// None reports whether the manifest lists no file.
func (v Manifest) None() bool { return v.Boot == 0 }

// Append encodes the manifest and appends it to b.
func (v Manifest) Append(b []byte) []byte {
	b = append(b, manifestFormat)
	b = binary.AppendUvarint(b, uint64(v.Boot))
	b = binary.AppendUvarint(b, uint64(len(v.Sequences)))
	for _, s := range v.Sequences {
		b = binary.AppendUvarint(b, s.Oldest)
		b = binary.AppendUvarint(b, s.Newest)
		b = binary.AppendUvarint(b, s.Reached.Number)
		b = binary.AppendUvarint(b, uint64(s.Reached.Length))
	}
	return b
}

// DecodeManifest decodes a manifest. Empty input lists no files.
func DecodeManifest(b []byte) (Manifest, error) {
	if len(b) == 0 {
		return Manifest{}, nil
	}
	if b[0] != manifestFormat {
		return Manifest{}, fmt.Errorf("the record of the raft log's files: %w: it has format %d, this version knows format %d",
			ErrNewerFormat, b[0], manifestFormat)
	}
	p := parser{rest: b[1:]}
	v := Manifest{Boot: ident.Boot(p.uvarint())}
	count := p.uvarint()
	if count > uint64(len(p.rest)/4) || v.Boot > ident.MaxBoot {
		p.fail()
	}
	for i := uint64(0); i < count && !p.bad; i++ {
		s := Span{Oldest: p.uvarint(), Newest: p.uvarint(), Reached: Mark{p.uvarint(), p.uint32()}}
		if !s.valid() {
			p.fail()
		}
		v.Sequences = append(v.Sequences, s)
	}
	if p.bad || len(p.rest) > 0 || v.None() != (len(v.Sequences) == 0) {
		return Manifest{}, fmt.Errorf("the record of the raft log's files does not parse: %x", b)
	}
	return v, nil
}

func (s Span) valid() bool {
	if s == (Span{}) {
		return true
	}
	return s.Oldest > 0 && s.Oldest <= s.Reached.Number && s.Reached.Number <= s.Newest && s.Newest < math.MaxUint64
}
