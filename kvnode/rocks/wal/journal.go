package wal

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/shard/engine"
)

// A journal record is stored as a blob in a write batch (PutLogData). RocksDB writes the blob only to the write-ahead
// log. A record consists mostly of values that the batch already holds, so a plain copy would double the log's size.
// The blob therefore replaces those values with references into the batch:
//
//	blob   u8 format; uvarints for shard, generation, first and last Raft index; pieces
//	piece  uvarint length and literal bytes; uvarint distance and length of bytes to copy from the batch
//
// A distance counts backwards from the start of the PutLogData operation. An offset from the batch's start would not
// work, because RocksDB joins concurrent batches into one.
const journalFormat = 1

const (
	// A value in the engine consists of a header with metadata, followed by the client's data. valueHeadBytes is an
	// upper bound on the size of that header.
	valueHeadBytes = 32
	// probeBytes is how many bytes of a value are used to search for that value in a journal record.
	probeBytes = 32
	// BatchHeaderBytes is the size of the header of a RocksDB write batch. The first operation follows it.
	BatchHeaderBytes = 12
)

// Tags of the operations in a batch.
const (
	tagDelete              = 0x0
	tagPut                 = 0x1
	tagLogData             = 0x3
	tagDeleteInFamily      = 0x4
	tagPutInFamily         = 0x5
	tagDeleteRangeInFamily = 0xe
	tagDeleteRange         = 0xf
)

// AppendJournal encodes a journal record and appends it to blob. "operations" is the part of the encoded write batch
// that directly precedes the record.
//
// The record usually repeats values that the batch already holds. To save space, AppendJournal replaces these values
// with references into the batch. It makes only one pass, so a value is replaced only if the record and the batch
// have the values in the same order.
func AppendJournal(blob []byte, key engine.JournalKey, record, operations []byte) []byte {
	blob = append(blob, journalFormat)
	for _, v := range [...]uint64{key.Shard, uint64(key.Generation), key.First, key.Last} {
		blob = binary.AppendUvarint(blob, v)
	}
	// The loop looks for each of the batch's values in the journal record, and replaces a match with a reference to
	// the batch. A search without a match is expensive, because it reads to the end of the record. "budget" limits
	// the total bytes of such searches.
	budget := 4 * len(record)
	for d := (decoder{rest: operations}); len(d.rest) > 0 && len(record) >= probeBytes && budget > 0; {
		tag, value := d.operation()
		if tag != tagPutInFamily || len(value) < valueHeadBytes+probeBytes {
			continue
		}
		at, length := findSuffix(record, value)
		if length == 0 {
			budget -= len(record)
			continue
		}
		blob = appendPiece(blob, record[:at], len(d.rest)+length, length)
		record = record[at+length:]
	}
	return appendPiece(blob, record, 0, 0)
}

// findSuffix searches a journal record for the bytes of a stored value, and returns the position and length of the
// match. The first valueHeadBytes of the value need not match, because they may be a header that the record lacks.
// The length is zero if there is no match.
func findSuffix(record, value []byte) (at, length int) {
	head := valueHeadBytes
	at = bytes.Index(record, value[head:head+probeBytes])
	if at < 0 || !bytes.HasPrefix(record[at:], value[head:]) {
		return 0, 0
	}
	for at > 0 && head > 0 && record[at-1] == value[head-1] {
		at--
		head--
	}
	return at, len(value) - head
}

func appendPiece(blob, literal []byte, distance, length int) []byte {
	blob = append(binary.AppendUvarint(blob, uint64(len(literal))), literal...)
	return binary.AppendUvarint(binary.AppendUvarint(blob, uint64(distance)), uint64(length))
}

// JournalRecord is a journal record in a write-ahead log. It is valid only during the callback of ScanJournal.
type JournalRecord struct {
	engine.JournalKey
	// From and To are the file offsets at which the record's write batch begins and ends.
	From, To       int64
	before, pieces []byte
}

// Data returns a copy of the record, or nil if it is malformed.
func (r *JournalRecord) Data() (data []byte) {
	for d := (decoder{rest: r.pieces}); len(d.rest) > 0; {
		literal, distance, length := d.slice(), d.uvarint(), d.uvarint()
		if d.failed || distance > uint64(len(r.before)) || length > distance {
			return nil
		}
		data = append(data, literal...)
		data = append(data, r.before[len(r.before)-int(distance):][:length]...)
	}
	return data
}

// ScanJournal calls visit for each journal record between two offsets of a write-ahead log. It stops at the first
// corrupt batch, and returns the offset at which a later scan can resume. RocksDB may append to the log meanwhile.
func ScanJournal(path string, from, to int64, visit func(*JournalRecord)) (int64, error) {
	var record JournalRecord
	r := recordReader{intact: from}
	r.visit = func(batch []byte) error {
		for d := (decoder{rest: batch[min(BatchHeaderBytes, len(batch)):]}); len(d.rest) > 0 && r.next <= to; {
			before := batch[:len(batch)-len(d.rest)]
			tag, blob := d.operation()
			if tag != tagLogData || len(blob) == 0 || blob[0] != journalFormat {
				continue
			}
			b := decoder{rest: blob[1:]}
			record.Shard, record.Generation, record.First, record.Last = b.uvarint(), uint32(b.uvarint()), b.uvarint(), b.uvarint()
			record.From, record.To, record.before, record.pieces = r.intact, r.next, before, b.rest
			if !b.failed {
				visit(&record)
			}
		}
		return nil
	}
	_, err := r.readFile(path, to)
	return r.intact, err
}

// decoder parses a RocksDB write batch or an encoded journal record. After a failure, its remaining input is empty.
type decoder struct {
	rest   []byte
	failed bool
}

// operation decodes the next operation of a RocksDB write batch. It returns the operation's type tag and its last
// field, such as the value of a put.
func (d *decoder) operation() (tag uint64, last []byte) {
	tag = d.uvarint()
	switch tag {
	case tagDelete, tagLogData:
	case tagDeleteInFamily:
		d.uvarint()
	case tagPut, tagDeleteRange:
		d.slice()
	case tagPutInFamily, tagDeleteRangeInFamily:
		d.uvarint()
		d.slice()
	default:
		*d = decoder{failed: true}
	}
	return tag, d.slice()
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		*d = decoder{failed: true}
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) slice() []byte {
	n := d.uvarint()
	if n > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}
