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
	errAppendOnly = errors.New("is an append-only file, not an RDB file: import from its server, or start one on a copy with --appendonly yes")
)

// SignatureBytes is the length of the text with which a file begins.
const SignatureBytes = 9

var signature = regexp.MustCompile(`^(REDIS|VALKEY)(\d+)$`)

// otherFiles has the first bytes of the files that users mistake for an RDB file.
var otherFiles = map[string]error{
	"\x1f\x8b":         errors.New("is compressed with gzip: unpack it first"),
	"\x28\xb5\x2f\xfd": errors.New("is compressed with zstd: unpack it first"),
	"\xfd7zXZ":         errors.New("is compressed with xz: unpack it first"),
	"BZh":              errors.New("is compressed with bzip2: unpack it first"),
	"\x04\x22\x4d\x18": errors.New("is compressed with lz4: unpack it first"),
	"PK\x03\x04":       errors.New("is a zip archive: unpack it first"),
	"VCS":              UndecodableError("is compressed by Valkey: save it again after CONFIG SET rdbcompression yes"),
	"*":                errAppendOnly,
	"#TS:":             errAppendOnly,
	"file ":            errAppendOnly, // its manifest
}

// CheckSignature returns the error that a [File] would return for the first SignatureBytes of a file, or for all bytes
// of a shorter one.
func CheckSignature(start []byte) error {
	for prefix, err := range otherFiles {
		if bytes.HasPrefix(start, []byte(prefix)) {
			return err
		}
	}
	switch {
	case len(start) == 0:
		return errors.New("is empty: check the command that has written it")
	case !signature.Match(start):
		return errors.New("is not an RDB file: redis-cli --rdb FILE makes one")
	case len(start) < SignatureBytes:
		return errTruncated
	}
	return nil
}

func (f *File) readSignature() {
	start := f.d.bytes(min(SignatureBytes, f.d.remaining()))
	if err := CheckSignature(start); err != nil {
		f.d.fail(err)
		return
	}
	match := signature.FindSubmatch(start)
	version, _ := strconv.Atoi(string(match[2])) // it has at most four digits
	newest := redis810
	f.version = uint16(min(version, newest))
	if string(match[1]) == "VALKEY" {
		newest, f.version = valkey9, valkey9
	}
	if version > newest {
		f.NewerVersion = string(start)
	}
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
