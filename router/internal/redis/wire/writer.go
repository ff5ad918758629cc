package wire

import (
	"strconv"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
)

var replyBuffers = sync.Pool{New: func() any { return new([maxReplyBytes]byte) }}

// Writer buffers replies in the form that the client asked for: RESP2, or RESP3 after HELLO 3. It sends them whenever
// its buffer is full, so a reply of any size needs no memory beyond that buffer. Every method may therefore block on
// the client, and the caller must hold no lock.
type Writer struct {
	// Broken is true if the connection can no longer send replies. The Writer then discards large values instead of
	// copying them into its buffer.
	Broken bool
	Buf    []byte
	Proto  int // the RESP version: 2 or 3
	// Failed counts the error replies since the Writer's user last reset this field.
	Failed int64
	OnFail func(text string) // if set, it is called with the beginning of each error
	Flush  func()            // sends the buffered replies, and calls Reset
	// OnLimit, if set, is called with each error that names a limit.
	OnLimit func(refusal error)

	// Buffers is the memory budget that is charged when the writer borrows a larger buffer. It is nil if the writer
	// only collects replies in memory.
	Buffers  *budget.Budget
	borrowed *[maxReplyBytes]byte
	own      []byte // the writer's own buffer, while Buf is a borrowed one
}

// MemoryWriter returns a writer that collects replies in its field Buf instead of sending them.
func MemoryWriter() *Writer { return &Writer{Proto: 2} }

// Put appends bytes of a reply.
func Put[T string | []byte](w *Writer, b T) {
	for len(b) > w.room() && w.Buffers != nil {
		if w.Broken {
			return
		}
		if w.borrow() {
			continue
		}
		n := w.room()
		w.Buf = append(w.Buf, b[:n]...)
		b = b[n:]
		w.Flush()
	}
	w.Buf = append(w.Buf, b...)
}

func (w *Writer) room() int {
	size := ownReplyBytes
	if w.borrowed != nil {
		size = maxReplyBytes
	}
	return max(0, size-headBytes-len(w.Buf))
}

func (w *Writer) borrow() bool {
	if w.borrowed != nil || !w.Buffers.TryAcquire(maxReplyBytes) {
		return false
	}
	w.borrowed = replyBuffers.Get().(*[maxReplyBytes]byte)
	w.own = w.Buf
	w.Buf = append(w.borrowed[:0], w.own...)
	return true
}

// Reset empties the buffer. If the buffer was borrowed, Reset gives it back.
func (w *Writer) Reset() {
	if w.borrowed != nil {
		replyBuffers.Put(w.borrowed)
		w.Buffers.Release(maxReplyBytes)
		w.Buf, w.borrowed = w.own, nil
	}
	w.Buf = w.Buf[:0]
}

// Simple writes a RESP simple string, such as +OK. The text must not contain a line break.
func (w *Writer) Simple(s string) { w.line('+', s) }

func (w *Writer) OK() { w.Simple("OK") }

// Fail writes an error reply. The text must be an error code in capitals, followed by a message. Line breaks are
// replaced with spaces, because they would break the protocol.
func (w *Writer) Fail(text string) {
	if strings.ContainsAny(text, "\r\n") {
		text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	}
	w.countFailure(text)
	w.line('-', text)
}

// Refuse writes an error whose text is a whole error reply, and which may name a limit.
func (w *Writer) Refuse(err error) {
	if w.OnLimit != nil && redislimit.Of(err) != "" {
		w.OnLimit(err)
	}
	text := err.Error()
	w.Fail(text)
}

func (w *Writer) countFailure(text string) {
	w.Failed++
	if w.OnFail != nil {
		w.OnFail(text)
	}
}

func (w *Writer) Int(n int64) {
	w.Buf = append(w.Buf, ':')
	w.Buf = strconv.AppendInt(w.Buf, n, 10)
	w.end()
}

func (w *Writer) Bulk(b []byte) {
	w.head('$', len(b))
	Put(w, b)
	w.end()
}

func (w *Writer) Text(s string) {
	w.head('$', len(s))
	Put(w, s)
	w.end()
}

// Verbatim writes text that is meant to be shown as it is.
func (w *Writer) Verbatim(s string) {
	if w.Proto < 3 {
		w.Text(s)
		return
	}
	w.head('=', len(s)+len("txt:"))
	Put(w, "txt:")
	Put(w, s)
	w.end()
}

func (w *Writer) Null() {
	if w.Proto < 3 {
		w.line('$', "-1")
		return
	}
	w.line('_', "")
}

func (w *Writer) NullArray() {
	if w.Proto < 3 {
		w.line('*', "-1")
		return
	}
	w.Null()
}

// Raw writes a reply that is already encoded.
func (w *Writer) Raw(reply []byte) {
	if reply[0] == '-' {
		w.countFailure(strings.TrimSpace(string(reply[1:min(len(reply), 2*headBytes)])))
	}
	Put(w, reply)
}

// Array says that n replies follow.
func (w *Writer) Array(n int) { w.head('*', n) }

// Push begins a pushed message, or a subscription's confirmation, of n elements. It writes the message's kind, such
// as "message", as the first element.
func (w *Writer) Push(n int, kind string) {
	if w.Proto < 3 {
		w.Array(n)
	} else {
		w.head('>', n)
	}
	w.Text(kind)
}

// Set begins a RESP3 set with n elements, which the caller must write next. A RESP2 client gets an array instead.
func (w *Writer) Set(n int) {
	if w.Proto < 3 {
		w.Array(n)
		return
	}
	w.head('~', n)
}

// Dict says that n pairs of replies follow.
func (w *Writer) Dict(n int) {
	if w.Proto < 3 {
		w.Array(2 * n)
		return
	}
	w.head('%', n)
}

func (w *Writer) Texts(words []string) {
	w.Array(len(words))
	for _, s := range words {
		w.Text(s)
	}
}

func (w *Writer) line(kind byte, s string) {
	w.Buf = append(w.Buf, kind)
	Put(w, s)
	w.end()
}

func (w *Writer) head(kind byte, n int) {
	w.Buf = append(w.Buf, kind)
	w.Buf = strconv.AppendInt(w.Buf, int64(n), 10)
	w.end()
}

func (w *Writer) end() { Put(w, "\r\n") }

func (w *Writer) Truth(yes bool) {
	if yes {
		w.Int(1)
		return
	}
	w.Int(0)
}

func (w *Writer) Words(words []string) {
	w.Set(len(words))
	for _, s := range words {
		w.Simple(s)
	}
}

// Double writes a floating-point number that the caller has formatted.
func (w *Writer) Double(text []byte) {
	if w.Proto < 3 {
		w.Bulk(text)
		return
	}
	w.line(',', string(text))
}
