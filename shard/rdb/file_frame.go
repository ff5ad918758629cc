package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
)

// This file checks the start and the end of an RDB file.

// UndecodableError says that a file has something which [File] does not understand. The server that wrote it may.
type UndecodableError string

func (e UndecodableError) Error() string { return string(e) }

func undecodable(format string, args ...any) error {
	return UndecodableError(fmt.Sprintf(format, args...))
}

var (
	errTruncated  = errors.New("is truncated, or has a damaged length: copy it again")
	errAppendOnly = errors.New("is an append-only file, not an RDB file: start a server on it, and import from that server")
)

const signatureBytes = 9

var signature = regexp.MustCompile(`^(REDIS|VALKEY)(\d+)$`)

// otherFiles has the first bytes of the files that users mistake for an RDB file.
var otherFiles = map[string]error{
	"\x1f\x8b":         errors.New("is compressed with gzip: unpack it first"),
	"\x28\xb5\x2f\xfd": errors.New("is compressed with zstd: unpack it first"),
	"\xfd7zXZ":         errors.New("is compressed with xz: unpack it first"),
	"BZh":              errors.New("is compressed with bzip2: unpack it first"),
	"\x04\x22\x4d\x18": errors.New("is compressed with lz4: unpack it first"),
	"PK\x03\x04":       errors.New("is a zip archive: unpack it first"),
	"*":                errAppendOnly,
	"#TS:":             errAppendOnly,
	"file ":            errAppendOnly, // its manifest
}

func (f *File) readSignature() {
	d := &f.d
	start := d.bytes(min(signatureBytes, d.remaining()))
	for prefix, err := range otherFiles {
		if bytes.HasPrefix(start, []byte(prefix)) {
			d.fail(err)
		}
	}
	match := signature.FindSubmatch(start)
	if match == nil {
		d.fail(errors.New("is not an RDB file: redis-cli --rdb FILE makes one"))
		return
	}
	version, _ := strconv.Atoi(string(match[2])) // it has at most four digits
	f.version = uint16(version)
	switch ofValkey := string(match[1]) == "VALKEY"; {
	case len(start) < signatureBytes:
		d.fail(errTruncated)
	case ofValkey && version != valkey9, !ofValkey && version > redis88:
		if hasAppendOnlyField(d.bytes(min(firstFieldsBytes, d.remaining()))) {
			d.fail(errAppendOnly)
		}
		d.fail(undecodable("is of a newer version (%s) than those of Redis 8.8 and Valkey 9.1", start))
	}
}

// firstFieldsBytes covers the fields with which a server begins a file.
const firstFieldsBytes = 512

// hasAppendOnlyField recognizes the base of an append-only file without decoding it. A server would load it, and miss the
// writes that follow.
func hasAppendOnlyField(start []byte) bool {
	return bytes.Contains(start, []byte("\x0caof-preamble\xc0\x01")) || bytes.Contains(start, []byte("\x08aof-base\xc0\x01"))
}

// extendSum adds what the decoder has passed to the checksum. It reads these bytes again, because the decoder jumps.
func (f *File) extendSum() {
	again := reader{decoding: f.d.decoding, file: f.d.file, end: f.summed}
	for end := f.d.offset(); f.summed < end && again.ok(); f.summed = again.offset() {
		f.sum = extendChecksum(f.sum, again.bytes(uint64(min(windowBytes, end-f.summed))))
	}
}

func (f *File) readFooter() {
	const firstWithChecksum = 5
	// A server ends its transfer with a random mark, which redis-cli cannot remove if it writes to a pipe.
	const markBytes = 40
	d := &f.d
	if f.version >= firstWithChecksum {
		f.extendSum()
		stored := d.littleEndian(checksumBytes)
		f.Verified = stored != 0 // Redis writes zero with "rdbchecksum no"
		if f.Verified && stored != f.sum {
			d.fail(errors.New("has a wrong checksum: copy it again"))
		}
	}
	if more := d.remaining(); more != 0 && more != markBytes {
		d.fail(fmt.Errorf("goes on after its end at byte %d: copy it again, and do not join files", d.offset()))
	}
}
