package command

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// These constants define the encoding of a log entry. Integers are uvarints unless noted. An entry consists of the
// fields of Header, followed by the commands:
//
//	format  u8: the feature level + 1
//	flags   u8, from format 3 on: bit 0 boundary; from format 17 on: bit 1 cold start
//	proposer, first, time, count
//	history ID  u32, from format 16 on
//	count commands
//
// Each command is encoded as below. "guard" is the kind of its Condition, and "lifetime" is the kind of its Expiry.
// The last five rows are present only if the command uses them.
//
//	kind   u8; from format 9 on, bit 7 says that it has a standby's epoch;
//	       from format 16 on, bit 6 says that it has a freeze
//	flags  u8: bits 0-2 guard, bit 3 return previous (in a transaction, from format 16 on: stops at a limit),
//	           from format 2 on: bits 4-5 lifetime, bit 6 session, bit 7 atomic
//	length, key
//	the operands of the kind (kinds.go), if any:
//	  valueOnly: length, value         numberAndValue: number, length, value
//	  signedNumber: number (zigzag)    whenOnly: when (u8)
//	  fenceOnly: term, number          writesOnly: count, and as many commands
//	  numberAndWrites: number, count, and as many commands
//	  planAndValue: term and number of the fence, number, length, value
//	  stepOnly, stepAndWrites: see txn_steps.go
//	IfVersion: version                 IfValue: length, value
//	For, Until: ms; from format 17 on, its bit 63 marks a lease
//	session: client (u64), sequence, answered below, first sent
//	the standby's epoch
//	the ID of the freeze (u64), and in a step Step.FrozenMs
//
// Format 1 supports only Put, Delete, Increment and RaiseFence.
const (
	// Format is the number of the newest log entry format.
	Format = 17

	firstFlagsFormat = 3
	boundaryBit      = 0b0000_0001
	coldStartBit     = 0b0000_0010

	epochBit  = 0b1000_0000 // set in the kind byte if Command.WriterEpoch is not zero
	freezeBit = 0b0100_0000 // likewise for Command.FreezeID

	guardBits     = 0b0000_0111
	previousBit   = 0b0000_1000
	lifetimeBits  = 0b0011_0000
	lifetimeShift = 4
	sessionBit    = 0b0100_0000
	atomicBit     = 0b1000_0000
	format1Flags  = guardBits | previousBit

	ifAbsentOmitValue = 7 // in the guardBits: IfAbsent with Condition.OmitValue

	commandHeadMax = 3 + 8 + 9*binary.MaxVarintLen64
)

// ErrNewerFormat says that a later version of Miruvor wrote the entry. Skipping it would make
// replicas diverge.
var ErrNewerFormat = errors.New("the entry has a format of a later version")

// ErrMalformed says that a log entry cannot be decoded. Decoding fails at the same place on every replica, so all
// replicas skip the same commands.
var ErrMalformed = errors.New("malformed entry")

// AppendHeader begins a log entry. The caller must then append h.Count commands.
func AppendHeader(b []byte, h Header) []byte {
	if h.HistoryID != 0 {
		h.Level = max(h.Level, past.Ancestry)
	}
	var flags byte
	if h.ColdStart {
		h.Level, flags = max(h.Level, level.ColdStarts), coldStartBit
	}
	format := byte(level.Of(h.Level)) + 1
	b = append(b, format)
	if format >= firstFlagsFormat {
		if h.Boundary {
			flags |= boundaryBit
		}
		b = append(b, flags)
	}
	b = binary.AppendUvarint(b, uint64(h.Proposer))
	b = binary.AppendUvarint(b, h.First)
	b = binary.AppendUvarint(b, h.Time)
	b = binary.AppendUvarint(b, uint64(h.Count))
	if h.Level >= past.Ancestry {
		b = binary.LittleEndian.AppendUint32(b, h.HistoryID)
	}
	return b
}

// AppendTo encodes the command, and appends it to the log entry that is being built in b.
func (c *Command) AppendTo(b []byte) []byte {
	kind := byte(c.Kind)
	if c.WriterEpoch != 0 {
		kind |= epochBit
	}
	if c.FreezeID != 0 {
		kind |= freezeBit
	}
	b = append(b, kind, c.flags())
	b = appendBytes(b, c.Key)
	switch kinds[c.Kind].operands {
	case valueOnly:
		b = appendBytes(b, c.Value)
	case signedNumber:
		b = binary.AppendVarint(b, c.Number)
	case fenceOnly:
		b = binary.AppendUvarint(b, c.Fence.Term)
		b = binary.AppendUvarint(b, c.Fence.Number)
	case planAndValue:
		b = binary.AppendUvarint(b, c.Fence.Term)
		b = binary.AppendUvarint(b, c.Fence.Number)
		fallthrough
	case numberAndValue:
		b = appendBytes(binary.AppendUvarint(b, uint64(c.Number)), c.Value)
	case whenOnly:
		b = append(b, byte(c.When))
	case stepOnly:
		b = c.appendStep(b)
	case stepAndWrites:
		b = c.appendStep(b)
		fallthrough
	case numberAndWrites:
		b = binary.AppendUvarint(b, uint64(c.Number))
		fallthrough
	case writesOnly:
		b = binary.AppendUvarint(b, uint64(len(c.Writes)))
		for i := range c.Writes {
			b = c.Writes[i].AppendTo(b)
		}
	}
	switch c.Condition.Guard {
	case IfVersion:
		b = binary.AppendUvarint(b, c.Condition.Version)
	case IfValue:
		b = appendBytes(b, c.Condition.Value)
	case Unguarded, IfAbsent, IfPresent: // no operand
	}
	if c.Expiry.Timed() {
		b = binary.AppendUvarint(b, c.Expiry.encoded())
	}
	if s := &c.Session; s.Client != 0 {
		b = binary.LittleEndian.AppendUint64(b, s.Client)
		b = binary.AppendUvarint(b, s.Sequence)
		b = binary.AppendUvarint(b, s.AnsweredBelow)
		b = binary.AppendUvarint(b, s.FirstSent)
	}
	if c.WriterEpoch != 0 {
		b = binary.AppendUvarint(b, c.WriterEpoch)
	}
	if c.FreezeID != 0 {
		b = c.appendFreeze(b)
	}
	return b
}

func (c *Command) flags() byte {
	guard := c.Condition.Guard
	if c.Condition.OmitValue {
		guard = ifAbsentOmitValue
	}
	flags := byte(guard) | byte(c.Expiry.Lifetime)<<lifetimeShift
	if c.ReturnPrevious || c.StopsAtLimit {
		flags |= previousBit
	}
	if c.Session.Client != 0 {
		flags |= sessionBit
	}
	if c.Atomic {
		flags |= atomicBit
	}
	return flags
}

// Size bounds the bytes that AppendTo adds for the command.
func (c *Command) Size() int {
	size := commandHeadMax + len(c.Key) + len(c.Value) + len(c.Condition.Value)
	if c.WriterEpoch != 0 {
		size += binary.MaxVarintLen64
	}
	if c.FreezeID != 0 {
		size += 8 + binary.MaxVarintLen64
	}
	if c.Step != nil {
		size += c.Step.size()
	}
	for i := range c.Writes {
		size += c.Writes[i].Size()
	}
	return size
}

// MinOutputSize is a lower bound on the size of the values that the command writes. It includes the offset of a
// SetRange or SetBit, because even one byte at a large offset makes a large value.
func (c *Command) MinOutputSize() int {
	size := len(c.Value) + c.Offset()
	for i := range c.Writes {
		size += c.Writes[i].MinOutputSize()
	}
	return size
}

// Decoder reads the commands of an entry in turn. The slices it yields point
// into the entry.
type Decoder struct {
	rest   []byte
	left   int
	format byte
	flags  byte
	err    error
	// Buffers, if set, provides the memory for the Step and the Writes of each command. These fields are then valid
	// only until the Buffers are used for another command.
	Buffers *Buffers
}

// Decode parses the header of a log entry, and returns a Decoder for the entry's commands.
func Decode(entry []byte) (Header, Decoder, error) {
	d := Decoder{rest: entry}
	d.format = d.byte()
	switch {
	case d.err != nil:
		return Header{}, Decoder{}, d.err
	case d.format > Format:
		return Header{}, Decoder{}, fmt.Errorf("%w: %d, this one knows up to %d", ErrNewerFormat, d.format, Format)
	case d.format == 0:
		return Header{}, Decoder{}, fmt.Errorf("%w: format 0", ErrMalformed)
	}
	if d.format >= firstFlagsFormat {
		d.flags = d.byte()
	}
	h := Header{
		Proposer: ident.PeerID(d.uvarint()), First: d.uvarint(), Time: d.uvarint(),
		Level: d.level(), Boundary: d.flags&boundaryBit != 0, ColdStart: d.flags&coldStartBit != 0,
	}
	count := d.uvarint()
	if h.Level >= past.Ancestry {
		h.HistoryID = binary.LittleEndian.Uint32([]byte{d.byte(), d.byte(), d.byte(), d.byte()})
	}
	if count > MaxCommands || (h.Boundary && count != 1) || (h.ColdStart && h.Level < level.ColdStarts) || d.flags&^(boundaryBit|coldStartBit) != 0 {
		d.fail("%d commands with flags %#x", count, d.flags)
	}
	if d.err != nil {
		return Header{}, Decoder{}, d.err
	}
	h.Count, d.left = int(count), int(count)
	return h, d, nil
}

// Next reads the next command into c. It returns false at the end or at a malformed command;
// Err tells which.
func (d *Decoder) Next(c *Command) bool {
	if d.left == 0 {
		if d.err == nil && len(d.rest) > 0 {
			d.fail("%d bytes behind the last command", len(d.rest))
		}
		return false
	}
	d.left--
	d.command(c)
	if d.err == nil {
		if err := c.Validate(); err != nil {
			d.fail("%v", err)
		} else if c.Level() > d.level() || c.Boundary() != (d.flags&boundaryBit != 0) {
			d.fail("kind %d in an entry of format %d with flags %#x", c.Kind, d.format, d.flags)
		}
	}
	return d.err == nil
}

func (d *Decoder) level() level.Level { return level.Of(uint16(d.format - 1)) }

// command decodes one command into c, without validating it.
func (d *Decoder) command(c *Command) {
	kind, flags := Kind(d.byte()), d.byte()
	if d.format == 1 && (kind > RaiseFence || flags&^byte(format1Flags) != 0) {
		d.fail("kind %d with flags %#x in format 1", kind, flags)
		return
	}
	hasEpoch, hasFreeze := kind&epochBit != 0, kind&freezeBit != 0
	kind &^= epochBit | freezeBit
	*c = Command{Kind: kind, ReturnPrevious: flags&previousBit != 0, Atomic: flags&atomicBit != 0, Key: d.bytes()}
	if c.ReturnPrevious && kind.HasBranches() && d.level() >= past.LimitStops {
		c.ReturnPrevious, c.StopsAtLimit = false, true
	}
	switch kinds[kind].operands {
	case valueOnly:
		c.Value = d.bytes()
	case signedNumber:
		c.Number = d.varint()
	case fenceOnly:
		c.Fence = Fence{Term: d.uvarint(), Number: d.uvarint()}
	case planAndValue:
		c.Fence = Fence{Term: d.uvarint(), Number: d.uvarint()}
		fallthrough
	case numberAndValue:
		c.Number, c.Value = int64(d.uvarint()), d.bytes()
	case whenOnly:
		c.When = When(d.byte())
	case stepOnly:
		d.step(c)
	case stepAndWrites:
		d.step(c)
		fallthrough
	case numberAndWrites:
		c.Number = int64(d.uvarint())
		fallthrough
	case writesOnly:
		d.writes(c)
	}
	c.Condition.Guard = Guard(flags & guardBits)
	switch c.Condition.Guard {
	case IfVersion:
		c.Condition.Version = d.uvarint()
	case IfValue:
		c.Condition.Value = d.bytes()
	case ifAbsentOmitValue:
		c.Condition = Condition{Guard: IfAbsent, OmitValue: true}
	case Unguarded, IfAbsent, IfPresent: // no operand
	}
	c.Expiry.Lifetime = Lifetime(flags & lifetimeBits >> lifetimeShift)
	if c.Expiry.Timed() {
		c.Expiry.decode(d.uvarint())
	}
	if flags&sessionBit != 0 {
		c.Session = Session{d.uint64(), d.uvarint(), d.uvarint(), d.uvarint()}
	}
	if hasEpoch {
		if c.WriterEpoch = d.uvarint(); c.WriterEpoch == 0 {
			d.fail("a standby's epoch of 0")
		}
	}
	if hasFreeze {
		d.freeze(c)
	}
}

// writes decodes the commands of a Batch or Txn. It rejects a nested batch or transaction before decoding it, which
// bounds the recursion.
func (d *Decoder) writes(c *Command) {
	n := d.uvarint()
	if n > uint64(c.Kind.maxWrites()) || n > uint64(len(d.rest)) {
		d.fail("a batch of %d writes in %d bytes", n, len(d.rest))
		return
	}
	c.Writes = d.Buffers.newWrites(int(n))
	for i := range c.Writes {
		if len(d.rest) > 0 && (Kind(d.rest[0]) == Batch || Kind(d.rest[0]).HasBranches() || d.rest[0]&(epochBit|freezeBit) != 0) {
			d.fail("a batch in a batch")
		}
		if d.err != nil {
			return
		}
		d.command(&c.Writes[i])
	}
}

// Err says why Next ended early, nil if it did not.
func (d *Decoder) Err() error { return d.err }

func (d *Decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
	d.left = 0
}

func (d *Decoder) byte() byte {
	if len(d.rest) == 0 {
		d.fail("it ends early")
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return b
}

func (d *Decoder) uvarint() uint64 {
	if len(d.rest) > 0 && d.rest[0] < 0x80 { // most integers have one byte
		v := d.rest[0]
		d.rest = d.rest[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail("no integer where one must stand")
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *Decoder) uint64() uint64 {
	if len(d.rest) < 8 {
		d.fail("it ends early")
		return 0
	}
	v := binary.LittleEndian.Uint64(d.rest)
	d.rest = d.rest[8:]
	return v
}

func (d *Decoder) varint() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.fail("no integer where one must stand")
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *Decoder) bytes() []byte {
	n := d.uvarint()
	if n > uint64(len(d.rest)) {
		d.fail("a length of %d where %d bytes are left", n, len(d.rest))
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func appendBytes(b, v []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(v)))
	return append(b, v...)
}
