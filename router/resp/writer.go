package resp

import (
	"strconv"
	"strings"
)

// writer gathers answers in the form that the client asked for: RESP2, or RESP3
// after HELLO 3.
type writer struct {
	buf   []byte
	proto int // 2 or 3
	// failed counts the errors since the count was last taken.
	failed int64
	flush  func() // sends what has been gathered
}

// memoryWriter returns a writer that sends nothing.
func memoryWriter() *writer { return &writer{proto: 2, flush: func() {}} }

// spill flushes the buffer if it is large.
func (w *writer) spill() {
	if len(w.buf) >= maxReplyBytes {
		w.flush()
	}
}

// simple writes a short text without a line break.
func (w *writer) simple(s string) { w.line('+', s) }

func (w *writer) ok() { w.simple("OK") }

// fail writes an error: a word in capitals, and what it means. Line breaks in
// it would break the protocol.
func (w *writer) fail(text string) {
	if strings.ContainsAny(text, "\r\n") {
		text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	}
	w.failed++
	w.line('-', text)
}

func (w *writer) int(n int64) {
	w.buf = append(w.buf, ':')
	w.buf = strconv.AppendInt(w.buf, n, 10)
	w.end()
}

func (w *writer) bulk(b []byte) {
	w.head('$', len(b))
	w.buf = append(w.buf, b...)
	w.end()
}

func (w *writer) text(s string) {
	w.head('$', len(s))
	w.buf = append(w.buf, s...)
	w.end()
}

// verbatim writes text that is meant to be shown as it is.
func (w *writer) verbatim(s string) {
	if w.proto < 3 {
		w.text(s)
		return
	}
	w.head('=', len(s)+len("txt:"))
	w.buf = append(w.buf, "txt:"...)
	w.buf = append(w.buf, s...)
	w.end()
}

func (w *writer) null() {
	if w.proto < 3 {
		w.line('$', "-1")
		return
	}
	w.line('_', "")
}

func (w *writer) nullArray() {
	if w.proto < 3 {
		w.line('*', "-1")
		return
	}
	w.null()
}

// raw writes a reply that is already encoded.
func (w *writer) raw(reply []byte) {
	if reply[0] == '-' {
		w.failed++
	}
	w.buf = append(w.buf, reply...)
}

// array says that n answers follow.
func (w *writer) array(n int) { w.head('*', n) }

// push begins a message or confirmation of n elements, of which kind is the first.
func (w *writer) push(n int, kind string) {
	if w.proto < 3 {
		w.array(n)
	} else {
		w.head('>', n)
	}
	w.text(kind)
}

// set says that n answers follow whose order means nothing.
func (w *writer) set(n int) {
	if w.proto < 3 {
		w.array(n)
		return
	}
	w.head('~', n)
}

// dict says that n pairs of answers follow.
func (w *writer) dict(n int) {
	if w.proto < 3 {
		w.array(2 * n)
		return
	}
	w.head('%', n)
}

func (w *writer) texts(words []string) {
	w.array(len(words))
	for _, s := range words {
		w.text(s)
	}
}

func (w *writer) line(kind byte, s string) {
	w.buf = append(w.buf, kind)
	w.buf = append(w.buf, s...)
	w.end()
}

func (w *writer) head(kind byte, n int) {
	w.buf = append(w.buf, kind)
	w.buf = strconv.AppendInt(w.buf, int64(n), 10)
	w.end()
}

func (w *writer) end() { w.buf = append(w.buf, '\r', '\n') }
