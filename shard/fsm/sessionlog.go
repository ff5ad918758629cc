package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// A session record stores the outcomes of one log entry's writes, to answer their retries. Integers are uvarints
// unless noted. The record begins with the format (u8) and the shard's time. Each write that has a session adds these
// fields:
//
//   - the client (u64), the sequence number, and the time at which the write was first sent
//   - the client's current state: sessionClient.acknowledged and sessionClient.last
//   - the outcome's length, and the outcome; the length is zero if the outcome or the record would be too large
//
// An outcome consists of:
//
//   - flags (u8): 1 applied, 2 existed, 4 has the previous record, 8 else branch, 16 has hashes, 32 has an attempt's
//     ID
//   - the refusal (u8), the version, and the expiry; a Txn has its time in place of the expiry
//   - a number (zigzag) and a length-prefixed text; their meaning depends on the kind of command, which is not stored
//     (see effect.Outcome.Result)
//   - the key's previous record
//   - the count of nested outcomes, as in a batch, and each of them with its length
//   - for a non-atomic batch, from feature level 4 on: the hash of each key (u32)
//   - for a TxnDecide: the attempt's ID, and the results from the transaction's other shards
const sessionFormat = 1

var errShort = errors.New("truncated session record")

// sessionEntry describes one write in a session record.
type sessionEntry struct {
	client, sequence, firstSent, acknowledged, last uint64
	from, to                                        int // the outcome's byte range in the record's data
}

// maxEntryHeadBytes bounds the size of an encoded sessionEntry without its outcome.
const maxEntryHeadBytes = 8 + 5*binary.MaxVarintLen64

// append adds one write and its encoded outcome to the session record b. An outcome that is too large is left out.
func (e *sessionEntry) append(b, outcome []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, e.client)
	for _, v := range [...]uint64{e.sequence, e.firstSent, e.acknowledged, e.last} {
		b = binary.AppendUvarint(b, v)
	}
	if len(outcome) > MaxOutcomeBytes || len(b)+len(outcome) > maxSlotBytes {
		outcome = nil
	}
	b = binary.AppendUvarint(b, uint64(len(outcome)))
	e.from, e.to = len(b), len(b)+len(outcome)
	return append(b, outcome...)
}

// newSlot starts the session record of a log entry, with capacity for the given number of writes.
func newSlot(index, time uint64, writes int) *slot {
	const perWrite = 48 // the typical encoded size of one write and its outcome, in bytes
	at := &slot{
		index: index, time: time, data: make([]byte, 0, 16+perWrite*writes), writes: make([]sequenceOf, 0, writes),
	}
	at.data = binary.AppendUvarint(append(at.data, sessionFormat), time)
	return at
}

// parseSlot decodes a stored session record.
func parseSlot(key, value []byte) (*slot, []sessionEntry, error) {
	if err := keys.CheckFormat(value, sessionFormat); err != nil {
		return nil, nil, err
	}
	index, err := keys.ParseSession(key)
	if err != nil {
		return nil, nil, err
	}
	at := &slot{index: index, data: bytes.Clone(value)}
	r := parser{rest: at.data[1:]}
	at.time = r.uvarint()
	var entries []sessionEntry
	for len(r.rest) > 0 && !r.short {
		e := sessionEntry{client: r.uint64(), sequence: r.uvarint(), firstSent: r.uvarint(), acknowledged: r.uvarint(), last: r.uvarint()}
		size := len(r.bytes())
		e.to = len(at.data) - len(r.rest)
		e.from = e.to - size
		entries = append(entries, e)
	}
	if r.short {
		return nil, nil, errShort
	}
	return at, entries, nil
}

const (
	outcomeApplied  = 1
	outcomeExisted  = 2
	outcomePrevious = 4
	outcomeElse     = 8
	outcomeHashes   = 16
	outcomeAttempt  = 32
)

func appendOutcome(b []byte, c *command.Command, o *effect.Outcome) []byte {
	flags := byte(0)
	if o.Applied {
		flags |= outcomeApplied
	}
	if o.Existed {
		flags |= outcomeExisted
	}
	if o.Previous != nil {
		flags |= outcomePrevious
	}
	if o.Else {
		flags |= outcomeElse
	}
	b = append(b, flags, byte(o.Refusal))
	b = binary.AppendUvarint(b, o.Version)
	b = binary.AppendUvarint(b, *timeField(c.Kind, o))
	number, text := o.Result(c.Kind)
	b = binary.AppendVarint(b, number)
	b = appendSized(b, text)
	if o.Previous != nil {
		b = appendSized(b, keys.AppendRecord(nil, *o.Previous))
	}
	b = binary.AppendUvarint(b, uint64(len(o.Writes)))
	ops := o.Operations(c)
	for i := range o.Writes {
		b = prefixSize(appendOutcome(b, &ops[i], &o.Writes[i]), len(b))
	}
	return b
}

// prefixSize inserts the length of b[from:] in front of those bytes, as a uvarint.
func prefixSize(b []byte, from int) []byte {
	var size [binary.MaxVarintLen64]byte
	return slices.Insert(b, from, size[:binary.PutUvarint(size[:], uint64(len(b)-from))]...)
}

// The encoding of an outcome has room for only one timestamp. timeField returns the field that goes there: o.Time for
// a transaction, and o.Expiry for other commands.
func timeField(kind command.Kind, o *effect.Outcome) *uint64 {
	if kind.HasBranches() {
		return &o.Time
	}
	return &o.Expiry
}

// parseOutcome decodes a stored outcome for a retried command. Empty data means that the outcome was not stored or
// has been discarded, and yields SessionExpired. parseOutcome must cope with an outcome that does not match the
// command, because a client may have reused a sequence number for a different command.
func parseOutcome(b []byte, retry *command.Command) effect.Outcome {
	if len(b) == 0 {
		return effect.Outcome{Refusal: effect.SessionExpired}
	}
	r := parser{rest: b}
	o := r.outcomeHead(retry.Kind)
	if n := r.uvarint(); n > 0 && n <= uint64(len(r.rest)) {
		o.Writes = make([]effect.Outcome, n)
		ops := o.Operations(retry)
		if len(ops) != len(o.Writes) {
			ops = make([]command.Command, n)
		}
		for i := range o.Writes {
			o.Writes[i] = parseOutcome(r.bytes(), &ops[i])
		}
	}
	invariant.True(!r.short, "cannot decode a stored outcome: %x", b)
	return o
}

// outcomeHead decodes the first fields of a stored outcome. It stops before the count of the nested outcomes in
// Outcome.Writes.
func (r *parser) outcomeHead(kind command.Kind) effect.Outcome {
	flags := r.byte()
	o := effect.Outcome{Applied: flags&outcomeApplied != 0, Existed: flags&outcomeExisted != 0, Else: flags&outcomeElse != 0}
	o.Refusal = effect.Refusal(r.byte())
	o.Version = r.uvarint()
	*timeField(kind, &o) = r.uvarint()
	number := r.varint()
	text := string(r.bytes())
	o.SetResult(kind, number, text)
	if flags&outcomePrevious != 0 {
		previous, err := keys.ParseRecord(bytes.Clone(r.bytes()))
		r.short = r.short || err != nil
		o.Previous = &previous
	}
	return o
}

func appendSized[T string | []byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// parser decodes a stored record. If the data ends too early, parser.short is set.
type parser struct {
	rest  []byte
	short bool
}

func (r *parser) next(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.short, r.rest = true, nil
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *parser) byte() byte {
	if b := r.next(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *parser) uint64() uint64 {
	if b := r.next(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *parser) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	r.next(uint64(max(n, 0)))
	r.short = r.short || n <= 0
	return v
}

func (r *parser) varint() int64 {
	v, n := binary.Varint(r.rest)
	r.next(uint64(max(n, 0)))
	r.short = r.short || n <= 0
	return v
}

func (r *parser) bytes() []byte { return r.next(r.uvarint()) }
