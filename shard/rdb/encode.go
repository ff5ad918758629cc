package rdb

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

// Encode returns the DUMP payload of a value. For a collection, v.Pieces must hold the replies of the op
// collection.Dump.
func Encode(v Value, charge Charge) ([]byte, error) {
	if err := charge(encodingFactor * v.size()); err != nil {
		return nil, err
	}
	switch v.Type {
	case collection.String:
		return appendFooter(appendString(begin(plainString, v), v.String), redis26), nil
	case collection.List:
		return encodeWords(plainList, v), nil
	case collection.Set:
		return encodeWords(plainSet, v), nil
	case collection.Hash:
		return encodeHash(v), nil
	case collection.SortedSet:
		return encodeSortedSet(v), nil
	case collection.Stream:
		return encodeStream(v, charge)
	case collection.Bitmap:
		return encodeBitmap(v, charge)
	default:
		return nil, fmt.Errorf("a %s has no RDB format", v.Type)
	}
}

// begin returns a new DUMP payload that holds only the format byte. The buffer's capacity is usually enough for the
// whole encoding of v.
func begin(f format, v Value) []byte {
	const frameBytes = 32
	return append(make([]byte, 0, frameBytes+v.size()), byte(f))
}

func encodeWords(f format, v Value) []byte {
	b := appendLength(begin(f, v), v.count())
	for e := range v.elements() {
		for _, word := range e {
			b = appendString(b, word)
		}
	}
	return appendFooter(b, redis26)
}

// encodeHash writes field expiries in Redis's format. Valkey has a newer format of its own, and neither server reads
// the other's.
func encodeHash(v Value) []byte {
	earliest := v.FirstFieldExpiry()
	if earliest == 0 {
		return encodeWords(plainHash, v)
	}
	b := appendTime(begin(hashExpiry, v), int64(earliest))
	b = appendLength(b, v.count())
	for e := range v.elements() {
		var offset uint64
		if at := e.FieldExpiry(); at != 0 {
			offset = at - earliest + 1
		}
		b = appendLength(b, offset)
		b = appendString(b, e[0])
		b = appendString(b, e[1])
	}
	return appendFooter(b, redis74)
}

func encodeSortedSet(v Value) []byte {
	b := appendLength(begin(zsetOfTexts, v), v.count())
	for e := range v.elements() {
		b = appendString(b, e[0])
		switch score, _ := collection.ParseScore(e[1]); {
		case math.IsInf(score, 1):
			b = append(b, scoreInfinity)
		case math.IsInf(score, -1):
			b = append(b, scoreNegativeInfinity)
		default:
			text := strconv.FormatFloat(score, 'g', -1, 64)
			b = append(append(b, byte(len(text))), text...)
		}
	}
	return appendFooter(b, redis26)
}

func appendLength(b []byte, n uint64) []byte {
	switch {
	case n < 1<<6:
		return append(b, byte(n))
	case n < 1<<14:
		return append(b, length14|byte(n>>8), byte(n))
	case n < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, length32), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, length64), n)
}

func appendString(b, s []byte) []byte { return append(appendLength(b, uint64(len(s))), s...) }

func appendTime(b []byte, ms int64) []byte { return binary.LittleEndian.AppendUint64(b, uint64(ms)) }
