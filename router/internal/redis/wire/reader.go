package wire

import (
	"bytes"
	"errors"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
)

// TooMuchHeld is the text of [ErrTooMuchHeld] without its code.
const TooMuchHeld = "this router's memory limit for commands and replies is reached: send or ask for less at once"

// ErrTooMuchHeld is the reply to a command for which there is no memory now.
var ErrTooMuchHeld = errors.New("TRYAGAIN " + TooMuchHeld)

// ErrCommandTooLarge is the reply to a command beyond MaxCommandBytes.
var ErrCommandTooLarge = redislimit.Request.Errorf("ERR the command has more than %d bytes, the maximum: send less at once", MaxCommandBytes)

// protocolError is malformed input. Parsing cannot continue, so the connection is closed.
type protocolError string

func (b protocolError) Error() string { return "ERR Protocol error: " + string(b) }

// Reader parses commands incrementally, without rescanning. It allocates only as bytes arrive,
// so a header that announces a gigabyte costs nothing.
type Reader struct {
	from      io.Reader
	Socket    *input // the socket that underlies r.from; may be nil
	budget    *budget.Budget
	Limit     int   // the largest size of one command, in bytes
	OverLimit error // the error reply to a command that exceeds Limit

	buf        []byte
	start, end int // buf[start:end] has been read but not parsed yet
	last       int // bytes that the last call of Fill has read
	taken      int // bytes read since the progress counter Milestones last increased
	// Milestones is a progress counter, which tells the caller when to restart its read timeout. It grows with each
	// complete command, and with every MaxReadBytes of a large command.
	Milestones int

	// The following fields describe the command that is currently being parsed.
	left int // arguments that are missing; zero between commands
	// bulk counts the bytes of the current argument that are still to be read, including the final CRLF. It is -1
	// until the argument's header has been read.
	bulk    int
	args    [][]byte // complete arguments
	arg     []byte   // the bytes of the current argument that have arrived so far
	size    int      // bytes held for the command
	refusal error    // why the command is being skipped
	// longBytes is the announced size of the command's long strings.
	longBytes int
	// Announced lets the caller wait for free memory before a large argument is read. The reader stops after the
	// argument's header, and stores the expected length here. It resets the field to zero when it continues. This
	// happens only for a command's first large argument, and for each long string.
	Announced int

	// arena holds small arguments. It is never reused, because an outgoing message may still refer
	// to an argument after its command was answered.
	arena []byte
}

// Command is one command as the client has sent it.
type Command struct {
	Args [][]byte
	// Refusal is the error reply if the command was skipped as too large. The field Args is incomplete in that case.
	Refusal error
	Bytes   int // the memory that the command holds
}

func NewReader(from io.Reader, b *budget.Budget) *Reader {
	return &Reader{from: from, budget: b, Limit: MaxCommandBytes, OverLimit: ErrCommandTooLarge, buf: make([]byte, minReadBytes), bulk: -1}
}

// Next returns the next command if all of it has been read. The second result is false if more input must be read
// first. Empty commands are skipped, as Redis does.
func (r *Reader) Next() (q Command, ok bool, err error) {
	for {
		if r.left == 0 {
			begun, err := r.begin()
			if err != nil || !begun {
				return Command{}, false, err
			}
		}
		complete, err := r.gather()
		if err != nil || !complete {
			return Command{}, false, err
		}
		q := Command{r.args, r.refusal, r.size}
		r.args = nil
		r.refusal = nil
		r.size, r.longBytes = 0, 0
		r.taken = 0
		r.Milestones++
		if len(q.Args) > 0 || q.Refusal != nil {
			return q, true, nil
		}
	}
}

// Fill waits for input, and reads as much as has arrived and fits.
func (r *Reader) Fill() error {
	switch {
	case r.start == r.end:
		r.start, r.end = 0, 0
		r.shrink()
	case r.start > 0:
		r.end = copy(r.buf, r.buf[r.start:r.end])
		r.start = 0
	}
	if r.end == len(r.buf) {
		grown := make([]byte, 2*len(r.buf)) // the growth is bounded, because no line exceeds maxLineBytes
		copy(grown, r.buf)
		r.buf = grown
	}
	r.last = 0
	err := r.read()
	if r.last == 0 {
		return err
	}
	if r.Socket != nil {
		r.Socket.noWait = true
		for err == nil && r.end < len(r.buf) {
			err = r.read()
		}
		r.Socket.noWait = false
	}
	return nil // Some input was read, so ignore any error. If the connection is broken, the next read fails too.
}

// read reads from the connection once. If that fills the buffer, it doubles the buffer, up to MaxReadBytes.
func (r *Reader) read() error {
	n, err := r.from.Read(r.buf[r.end:])
	r.end += n
	r.last += n
	r.taken += n
	if r.taken >= MaxReadBytes {
		r.taken = 0
		r.Milestones++
	}
	if r.end == len(r.buf) && len(r.buf) < MaxReadBytes {
		grown := make([]byte, 2*len(r.buf))
		copy(grown, r.buf)
		r.buf = grown
	}
	return err
}

// Begun reports whether the reader holds the beginning of a command that Next has not returned yet.
func (r *Reader) Begun() bool { return r.left > 0 || r.start < r.end }

// shrink halves the buffer if the last read used less than a quarter of it. That saves memory on idle connections,
// which are the majority.
func (r *Reader) shrink() {
	if r.last < len(r.buf)/4 && len(r.buf) > minReadBytes {
		r.buf = make([]byte, len(r.buf)/2)
	}
}

// Grown reports whether the buffer is large enough to be worth trimming.
func (r *Reader) Grown() bool { return len(r.buf) > 2*minReadBytes }

// Trim shrinks the buffer to its smallest size. It must not be called while Begun returns true.
func (r *Reader) Trim() {
	r.buf = make([]byte, minReadBytes)
	r.start, r.end = 0, 0
}

// begin reads the head of a command: how many arguments follow, or a whole
// inline command.
func (r *Reader) begin() (bool, error) {
	if r.start == r.end {
		return false, nil
	}
	if r.buf[r.start] != '*' {
		return r.inline()
	}
	line, ok, err := r.line("too big mbulk count string")
	if err != nil || !ok {
		return false, err
	}
	n, ok := parseLength(line[1:])
	if !ok || n > maxProtocolArgs {
		return false, protocolError("invalid multibulk length")
	}
	if n > 0 {
		r.left = n
		r.args = make([][]byte, 0, min(n, 64))
	}
	return true, nil
}

func (r *Reader) inline() (bool, error) {
	i := r.lineEnd('\n')
	if i < 0 {
		if r.end-r.start > maxLineBytes {
			return false, protocolError("too big inline request")
		}
		return false, nil
	}
	line := r.buf[r.start : r.start+i]
	r.start += i + 1
	words, ok := splitWords(bytes.TrimSuffix(line, []byte("\r")))
	if !ok {
		return false, protocolError("unbalanced quotes in request")
	}
	r.args = words
	r.admit(len(line) + len(words)*ArgOverhead)
	return true, nil
}

func (r *Reader) gather() (bool, error) {
	for r.left > 0 {
		if r.bulk < 0 {
			ok, err := r.header()
			if err != nil || !ok {
				return false, err
			}
			if r.bulk > max(budget.FreeBytes, r.end-r.start) && r.refusal == nil && (budget.Cost(r.size) == 0 || r.AtLongString()) {
				r.Announced = r.bulk
				return false, nil
			}
		}
		r.Announced = 0
		if !r.body() {
			return false, nil
		}
		r.bulk = -1
		r.left--
	}
	return true, nil
}

func (r *Reader) header() (bool, error) {
	line, ok, err := r.line("too big bulk count string")
	if err != nil || !ok {
		return false, err
	}
	if len(line) == 0 || line[0] != '$' {
		// The error quotes the line's first byte. For an empty line that is the CR, as in Redis.
		shown := append(line, '\r')[:1]
		return false, protocolError("expected '$', got '" + string(shown) + "'")
	}
	n, ok := parseLength(line[1:])
	if !ok || n < 0 || n > maxProtocolBulk {
		return false, protocolError("invalid bulk length")
	}
	r.bulk = n + len("\r\n")
	r.admit(ArgOverhead)
	if why := r.checkArg(n); why != nil {
		r.SkipCommand(why)
	}
	return true, nil
}

// admit charges n received bytes to the reader's memory budget. If they exceed that budget or r.Limit, the reader
// starts to skip the command.
func (r *Reader) admit(n int) {
	if r.refusal != nil {
		return
	}
	switch why := r.checkSize(n); {
	case why != nil:
		r.SkipCommand(why)
	case !r.budget.TryGrow(r.size, r.size+n):
		r.SkipCommand(ErrTooMuchHeld)
	default:
		r.size += n
	}
}

func (r *Reader) SkipCommand(why error) {
	r.refusal, r.arg = why, nil
	if len(r.args) > 1 {
		r.args = [][]byte{r.args[0]} // keep the command's name for the statistics
	}
	r.Abandon()
}

// Abandon releases the memory that is charged for an incomplete command.
func (r *Reader) Abandon() {
	r.budget.Release(budget.Cost(r.size))
	r.size = 0
}

// body consumes the buffered part of the current argument. Like Redis, it does not check the
// trailing CRLF.
func (r *Reader) body() bool {
	have := r.end - r.start
	if r.bulk <= have && r.arg == nil && r.refusal == nil { // the common case: the whole argument is buffered
		r.admit(r.bulk)
		r.copyArg(r.buf[r.start : r.start+r.bulk-2])
		r.start += r.bulk
		return true
	}
	take := min(have, r.bulk)
	r.admit(take)
	if r.refusal == nil {
		// Grow the slice explicitly. Go's append would grow it by only a quarter at a time, and so copy a large value
		// five times over.
		if len(r.arg)+take > cap(r.arg) {
			r.arg = append(make([]byte, 0, len(r.arg)+min(r.bulk, len(r.arg)+2*take)), r.arg...)
		}
		r.arg = append(r.arg, r.buf[r.start:r.start+take]...)
	}
	r.start += take
	r.bulk -= take
	if r.bulk > 0 {
		return false
	}
	if r.refusal == nil {
		r.args = append(r.args, r.arg[:len(r.arg)-2:len(r.arg)-2])
	}
	r.arg = nil
	return true
}

func (r *Reader) copyArg(b []byte) {
	if r.refusal != nil {
		return
	}
	if len(b) > arenaBytes/4 {
		r.args = append(r.args, bytes.Clone(b))
		return
	}
	if cap(r.arena)-len(r.arena) < len(b) {
		r.arena = make([]byte, 0, arenaBytes)
	}
	at := len(r.arena)
	r.arena = append(r.arena, b...)
	r.args = append(r.args, r.arena[at:len(r.arena):len(r.arena)])
}

// line consumes a line that ends with CRLF. As in Redis, the CR ends the line, and the next byte is assumed to be the
// LF.
func (r *Reader) line(tooLong protocolError) ([]byte, bool, error) {
	rest := r.buf[r.start:r.end]
	i := r.lineEnd('\r')
	if i < 0 {
		if len(rest) > maxLineBytes {
			return nil, false, tooLong
		}
		return nil, false, nil
	}
	if i+1 == len(rest) {
		return nil, false, nil
	}
	r.start += i + 2
	return rest[:i], true, nil
}

// lineEnd returns the offset of the byte that ends the next line. It returns -1 if the line is incomplete or longer
// than maxLineBytes. An overlong line is thus refused even if it has arrived in full.
func (r *Reader) lineEnd(end byte) int {
	return bytes.IndexByte(r.buf[r.start:min(r.end, r.start+maxLineBytes+1)], end)
}

// parseLength reads a length as Redis does: a decimal integer without a plus
// sign, blanks or leading zeros.
func parseLength(b []byte) (int, bool) {
	n, ok := ParseInt(b)
	if !ok || n > math.MaxInt {
		return 0, false
	}
	return int(n), true
}

// ParseInt parses a 64-bit decimal integer as Redis does: without a plus sign, blanks or leading zeros.
func ParseInt(b []byte) (int64, bool) {
	digits := b
	if len(b) > 0 && b[0] == '-' {
		digits = b[1:]
	}
	switch {
	case len(b) == 1 && b[0] == '0':
		return 0, true
	case len(digits) == 0 || digits[0] < '1' || digits[0] > '9' || len(b) > 20:
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	return n, err == nil
}

// Lower returns an argument in lower case, for comparison with an option or a command name. It first truncates very
// long arguments, because conversion to lower case can triple the size.
func Lower(b []byte) string { return strings.ToLower(string(b[:min(len(b), maxLineBytes)])) }
