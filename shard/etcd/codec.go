package etcd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// ErrDamaged is wrapped by the error of every decoder.
var ErrDamaged = errors.New("the bytes are damaged, or have a newer format than this release knows")

// encoder appends the fields of a record, command or outcome. Numbers are varints.
type encoder []byte

func newEncoder(room int) encoder { return append(make(encoder, 0, 1+room), Format) }

func (e *encoder) uint(n uint64) { *e = binary.AppendUvarint(*e, n) }

func (e *encoder) int(n int64) { *e = binary.AppendVarint(*e, n) }

func (e *encoder) count(n int) { e.uint(uint64(n)) }

func (e *encoder) bytes(b []byte) {
	e.count(len(b))
	*e = append(*e, b...)
}

func (e *encoder) flags(flags ...bool) {
	var bits uint64
	for i, set := range flags {
		if set {
			bits |= 1 << i
		}
	}
	e.uint(bits)
}

func (e *encoder) position(p Position) {
	e.uint(uint64(p.Revision))
	e.uint(uint64(p.Sub))
}

// earlier appends a position that is zero or before "at", by its distance.
func (e *encoder) earlier(p, at Position) {
	if p == (Position{}) {
		e.uint(0)
		return
	}
	e.position(Position{at.Revision - p.Revision + 1, p.Sub})
}

// decoder reads what an [encoder] has written. After the first error it returns only zeros.
type decoder struct {
	rest   []byte
	failed bool
}

func newDecoder(b []byte) decoder {
	if len(b) == 0 || b[0] != Format {
		return decoder{failed: true}
	}
	return decoder{rest: b[1:]}
}

func (d *decoder) require(ok bool) {
	if !ok {
		d.rest, d.failed = nil, true
	}
}

func (d *decoder) finish(what string) error {
	if d.failed || len(d.rest) > 0 {
		return fmt.Errorf("cannot read %s of an etcd namespace: %w", what, ErrDamaged)
	}
	return nil
}

func (d *decoder) uint() uint64 { return d.upTo(math.MaxUint64) }

func (d *decoder) upTo(most uint64) uint64 {
	n, length := binary.Uvarint(d.rest)
	if length <= 0 || n > most {
		d.require(false)
		return 0
	}
	d.rest = d.rest[length:]
	return n
}

func (d *decoder) int() int64 {
	n := d.uint()
	return int64(n>>1) ^ -int64(n&1)
}

func (d *decoder) int32() int32 {
	n := d.int()
	d.require(n == int64(int32(n)))
	return int32(n)
}

// count reads a number of things that take at least a byte each.
func (d *decoder) count(most int) int { return int(d.upTo(uint64(min(most, len(d.rest))))) }

// bytes returns a part of the input, or nil for an empty string.
func (d *decoder) bytes() []byte { return d.take(d.count(math.MaxInt)) }

func (d *decoder) take(n int) []byte {
	d.require(n <= len(d.rest))
	if n == 0 || d.failed {
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) flags(flags ...*bool) {
	bits := d.upTo(1<<len(flags) - 1)
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

func (d *decoder) revision() int64 { return int64(d.upTo(MaxRevision)) }

func (d *decoder) sub() uint32 { return uint32(d.upTo(math.MaxInt32)) }

func (d *decoder) position() Position { return Position{d.revision(), d.sub()} }

func (d *decoder) earlier(at Position) Position {
	distance := int64(d.upTo(uint64(at.Revision)))
	if distance == 0 {
		return Position{}
	}
	p := Position{at.Revision - distance + 1, d.sub()}
	d.require(p.Before(at))
	return p
}
