package rdb

import "fmt"

// This file lets a reader move through a file, and pass over what it need not decode.

func (r *reader) offset() int64 { return r.end - int64(len(r.rest)) }

func (r *reader) remaining() uint64 { return uint64(r.file.Size() - r.offset()) }

// refill reads at least the next n bytes of the file into r.rest. It takes a new buffer, because strings and copies of
// the reader may still point into the old one.
func (r *reader) refill(n uint64) {
	switch {
	case !r.ok():
	case n > r.remaining():
		r.fail(errTruncated)
	case n > MaxFileString:
		r.fail(ErrTooLarge)
	default:
		at, window := r.offset(), make([]byte, min(max(n, windowBytes), r.remaining()))
		if got, err := r.file.ReadAt(window, at); got < len(window) {
			r.fail(fmt.Errorf("cannot be read: %w", err))
		}
		r.rest, r.end = window, at+int64(len(window))
	}
}

func (r *reader) skip(n uint64) {
	if r.file != nil && n > uint64(len(r.rest)) && n <= r.remaining() {
		r.rest, r.end = nil, r.offset()+int64(n)
		return
	}
	r.bytes(n)
}

func (r *reader) skipLengths(n int) {
	for range n {
		r.length()
	}
}

func (r *reader) skipString() {
	switch first := r.byte(); first {
	case stringInt8, stringInt16, stringInt32:
		r.skip(1 << (first - stringInt8))
	case stringLZF:
		compressed, _ := r.length(), r.length()
		r.skip(compressed)
	default:
		r.skip(r.lengthFrom(first))
	}
}
