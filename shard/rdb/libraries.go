package rdb

import (
	"bytes"
	"regexp"
	"slices"
)

// libraryRecord precedes the source of a library of functions in a payload of FUNCTION DUMP.
const libraryRecord = 245

const errNotLibrary Refusal = "ERR given type is not a function"

var libraryName = regexp.MustCompile(`(?i)^#!.*[ \t"']name=["']?(\w+)`)

// LibraryName returns the name that the first line of a library's source gives it, or "".
func LibraryName(source []byte) string {
	if match := libraryName.FindSubmatch(source); match != nil {
		return string(match[1])
	}
	return ""
}

// EncodeLibraries returns the payload of FUNCTION DUMP for the sources of libraries. Their order does not matter.
func EncodeLibraries(sources [][]byte) []byte {
	var b []byte
	for _, source := range slices.SortedFunc(slices.Values(sources), bytes.Compare) {
		b = appendString(append(b, libraryRecord), source)
	}
	return appendFooter(b, redis70)
}

// DecodeLibraries returns the sources in a payload of FUNCTION DUMP, which may point into the payload. The error is a
// Refusal, or ErrTooLarge if the payload has more than maxLibraries sources or more than maxBytes in them.
func DecodeLibraries(payload []byte, maxLibraries int, maxBytes uint64) (sources [][]byte, err error) {
	body, _, ok := cutFooter(payload)
	if !ok {
		return nil, errChecksum
	}
	state := &decoding{charge: func(int) error { return nil }, valueBytesLeft: maxBytes, expandedBytesLeft: maxBytes}
	for r := state.readerOf(body); r.more(); {
		switch {
		case r.byte() != libraryRecord:
			return nil, errNotLibrary
		case len(sources) == maxLibraries:
			return nil, ErrTooLarge
		}
		source := r.string()
		r.spend(&r.valueBytesLeft, uint64(len(source)))
		sources = append(sources, source)
	}
	if !state.ok() {
		return nil, state.err
	}
	return sources, nil
}
