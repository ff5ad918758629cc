package segment

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// scan decodes the records of a file, and calls the given function for each. Every byte of the data must belong to a
// record that matches its checksum. A record is valid only during the call.
func scan(data []byte, seed uint32, visit func(*record) error) error {
	var rec record
	for at := 0; at < len(data); {
		payload, err := next(data[at:], seed)
		if err == nil {
			err = rec.decode(payload)
		}
		if err == nil {
			err = visit(&rec)
		}
		if err != nil {
			return damaged("the record at byte %d: %v", headerBytes+at, err)
		}
		at += recordBytes + len(payload)
	}
	return nil
}

// next returns the payload of the first record.
func next(data []byte, seed uint32) ([]byte, error) {
	if len(data) < recordBytes {
		return nil, damaged("it is cut off after %d bytes", len(data))
	}
	length := uint64(binary.LittleEndian.Uint32(data[4:]))
	if length > uint64(len(data)-recordBytes) {
		return nil, damaged("it claims %d bytes where %d were published", length, len(data)-recordBytes)
	}
	rec := data[:recordBytes+length]
	if crc32.Update(seed, castagnoli, rec[4:]) != binary.LittleEndian.Uint32(rec) {
		return nil, damaged("it does not match its checksum")
	}
	return rec[recordBytes:], nil
}

// decode parses the payload of a record. It fails if bytes are left over.
func (r *record) decode(payload []byte) error {
	p := parser{rest: payload}
	*r = record{kind: kind(p.byte())}
	switch {
	case r.kind == seal:
		r.sealed, r.sealedLength = p.uvarint(), p.uint32()
	case r.kind >= appendRecord && r.kind <= imageEnd:
		p.body(r)
	default:
		return damaged("it is of the unknown kind %d", r.kind)
	}
	if p.bad || len(p.rest) > 0 {
		return damaged("it does not parse")
	}
	return nil
}

// parser decodes the payload of a record. After malformed input, p.bad is true and all methods return zero.
type parser struct {
	rest []byte
	bad  bool
}

func (p *parser) body(r *record) {
	r.flags = p.byte()
	if r.flags&^knownFlags != 0 {
		p.fail()
	}
	r.peer = ident.PeerID(p.fixed64())
	r.shard = ident.ShardID(p.uvarint())
	r.generation = p.uint32()
	if r.flags&positioned != 0 {
		r.position = raftlog.Position{Index: p.uvarint(), Term: p.uvarint()}
	}
	if r.flags&hard != 0 {
		r.hard = raftmsg.HardState{Term: p.uvarint(), Vote: p.uvarint(), Commit: p.uvarint()}
	}
	p.entries(r)
}

func (p *parser) entries(r *record) {
	count := p.uvarint()
	if count == 0 {
		return
	}
	first := p.uvarint()
	// An entry takes at least 3 bytes. Reject a count that cannot fit, before allocating memory for it.
	if count > uint64(len(p.rest)/3) || first == 0 || first > math.MaxUint64-count {
		p.fail()
		return
	}
	block := raftmsg.NewBlock(int(count))
	for i := range count {
		entry := raftmsg.Entry{Index: first + i, Term: p.uvarint(), Type: raftpb.EntryType(p.byte())}
		entry.Data = p.bytes(p.uvarint())
		if p.bad {
			return
		}
		block.Add(entry)
	}
	r.entries = block.Entries()
}

func (p *parser) fail() { p.bad, p.rest = true, nil }

func (p *parser) byte() byte {
	if len(p.rest) < 1 {
		p.fail()
		return 0
	}
	b := p.rest[0]
	p.rest = p.rest[1:]
	return b
}

func (p *parser) fixed64() uint64 {
	if len(p.rest) < 8 {
		p.fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(p.rest)
	p.rest = p.rest[8:]
	return v
}

func (p *parser) uvarint() uint64 {
	v, n := binary.Uvarint(p.rest)
	if n <= 0 {
		p.fail()
		return 0
	}
	p.rest = p.rest[n:]
	return v
}

func (p *parser) uint32() uint32 {
	v := p.uvarint()
	if v > math.MaxUint32 {
		p.fail()
		return 0
	}
	return uint32(v)
}

// bytes returns the next n bytes without copying them. It returns nil if n is 0, because the Raft library uses nil
// for an entry without data.
func (p *parser) bytes(n uint64) []byte {
	if n > uint64(len(p.rest)) {
		p.fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	b := p.rest[:n:n]
	p.rest = p.rest[n:]
	return b
}
