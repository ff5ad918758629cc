package rdb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
)

// format is the first byte of a payload. It names a type and its encoding.
type format byte

const (
	plainString     format = 0
	plainList       format = 1
	plainSet        format = 2
	zsetOfTexts     format = 3
	plainHash       format = 4
	zsetOfDoubles   format = 5
	hashZipmap      format = 9
	listZiplist     format = 10
	setIntset       format = 11
	zsetZiplist     format = 12
	hashZiplist     format = 13
	listOfZiplists  format = 14
	plainStream     format = 15
	hashListpack    format = 16
	zsetListpack    format = 17
	listOfListpacks format = 18
	// streamCounters is the format of a stream with more metadata than plainStream has. It includes the highest
	// deleted ID and the counters entries-added and entries-read.
	streamCounters format = 19
	setListpack    format = 20
	// streamActivity extends the format streamCounters with the time at which each consumer last received an entry.
	streamActivity   format = 21
	valkeyHashExpiry format = 22
	hashExpiry       format = 24
	hashExpiryPacked format = 25
	// streamProducers extends the format streamActivity with the data that Redis uses to detect duplicate XADDs.
	streamProducers format = 26
	// streamReleased extends the format streamProducers with pending entries that have no consumer. Redis's XNACK
	// command creates such entries.
	streamReleased format = 27
	// The next two formats hold the names of a hash's template, and then its values.
	hashTemplatePacked format = 29
	hashTemplate       format = 31
	// Only a file has the next two formats, because they refer to its templates.
	templateValuesPacked format = 30
	templateValues       format = 32
)

// Decode refuses these formats by name.
const (
	moduleValue format = 7
	sparseArray format = 28
)

// These are the RDB versions in the footer of a payload. Each is named after the first release that reads it.
const (
	redis26  = 6 // the first release with RESTORE
	redis50  = 9
	redis70  = 10
	redis72  = 11
	redis74  = 12
	redis88  = 14
	redis810 = 15
	valkey9  = 80
)

// In the format zsetOfTexts, these values of the length byte stand for special scores, and no text follows.
const (
	scoreNaN              = 253
	scoreInfinity         = 254
	scoreNegativeInfinity = 255
)

// These are the flags of a stream entry within its listpack.
const (
	entryDeleted    = 1
	entrySameFields = 2 // the entry lists only values; its field names are those at the start of the listpack
)

const (
	versionBytes  = 2
	checksumBytes = 8
	streamIDBytes = 16
)

// Refusal is the error for a payload that cannot be read. Its text is an error reply.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// These error texts are the same as in Redis.
const (
	errChecksum  Refusal = "ERR DUMP payload version or checksum are wrong"
	errMalformed Refusal = "ERR Bad data format"
)

// ErrTooLarge says that a payload expands beyond the limit that Decode was given.
var ErrTooLarge = errors.New("the payload expands beyond the limit")

// isAmbiguous reports whether this package could misinterpret the format number f. Redis and Valkey give different
// meanings to the numbers above streamActivity. The payload's RDB version is the only hint as to which server wrote
// it.
//
// Do not use the version for anything else, because the migration tool RedisShake always writes the oldest version.
// The format number is enough to identify all other encodings.
func (f format) isAmbiguous(version uint16) bool {
	if version >= valkey9 {
		return f > valkeyHashExpiry
	}
	return version >= redis74 && f == valkeyHashExpiry
}

func (f format) unsupported(version uint16) Refusal {
	name, remedy := "an unknown format", "RESTORE knows those of Redis up to 8.10 and Valkey up to 9.1: copy the key with the commands of its type"
	switch {
	case f.isAmbiguous(version):
	case f == moduleValue:
		name, remedy = "the value of a module", "leave the key out"
	case f == sparseArray:
		name, remedy = "an array", "leave the key out"
	}
	return Refusal(fmt.Sprintf("%s: %s (type %d of RDB version %d) is not supported; %s", errMalformed, name, f, version, remedy))
}

func appendFooter(body []byte, version uint16) []byte {
	b := binary.LittleEndian.AppendUint16(body, version)
	return binary.LittleEndian.AppendUint64(b, checksum(b))
}

// cutFooter verifies the checksum, unless that is zero. Redis 8 leaves it out in this way where it replicates a command
// as RESTORE, and accepts such a payload from every client.
func cutFooter(payload []byte) (body []byte, version uint16, ok bool) {
	end := len(payload) - checksumBytes
	if end < versionBytes {
		return nil, 0, false
	}
	if sum := binary.LittleEndian.Uint64(payload[end:]); sum != 0 && sum != checksum(payload[:end]) {
		return nil, 0, false
	}
	end -= versionBytes
	return payload[:end], binary.LittleEndian.Uint16(payload[end:]), true
}

var jonesTable = crc64.MakeTable(0x95ac9329ac4bc9b5)

func checksum(b []byte) uint64 { return extendChecksum(0, b) }

// extendChecksum adds data to Redis's CRC-64. Go's package crc64 inverts the value before and after the computation
// and Redis does not, so both inversions are undone here.
func extendChecksum(sum uint64, b []byte) uint64 { return ^crc64.Update(^sum, jonesTable, b) }
