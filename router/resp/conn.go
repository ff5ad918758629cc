package resp

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Answers leave when so many bytes have been gathered.
const maxReplyBytes = 64 << 10

// maxPartBytes is how much a client takes within the write timeout.
const maxPartBytes = 1 << 20

// conn is one client's connection, served by one goroutine: a turn reads until
// a command is complete, carries out all that are there, answers them in order,
// and only then reads again. So a client that sends faster than the shards
// answer is held up by its own socket, and needs no queue here.
type conn struct {
	id     int64
	server *Server
	net    net.Conn
	born   time.Time

	// Owned by the goroutine.
	ctx     context.Context
	there   context.Context // ends when the client has left; for what only it wants
	reader  *reader
	early   early
	writer  writer
	batch   *batch
	planner planner
	quit    bool // end behind the answers
	tx      txState
	err     error // of writing
	late    late
	stall   *time.Timer   // begins to read early
	stalled chan struct{} // gets one when that has ended
	left    func()        // ends there

	// Told to other connections by CLIENT LIST.
	active atomic.Int64 // when the last command came, unix ms
	last   atomic.Pointer[command]
	mu     sync.Mutex
	about  about
}

// about is what a client says of itself.
type about struct {
	name, libName, libVersion string
	proto                     int
}

func newConn(ctx context.Context, s *Server, nc net.Conn, id int64) *conn {
	c := &conn{id: id, server: s, net: nc, born: time.Now(), ctx: ctx}
	c.early = early{from: countingReader{nc, &s.stats.bytesIn}, budget: &s.budget}
	c.reader = newReader(&c.early, &s.budget)
	c.stalled = make(chan struct{}, 1)
	there, left := context.WithCancel(ctx)
	c.there, c.left = there, left
	c.stall = time.AfterFunc(time.Hour, func() {
		c.hear(c.early.listen())
		c.stalled <- struct{}{}
	})
	c.stall.Stop()
	c.writer.proto, c.writer.flush = 2, c.flush
	c.about.proto = 2
	c.batch = newBatch(ctx, s.config.Store, &s.budget, c.flush)
	c.active.Store(c.born.UnixMilli())
	return c
}

// serve ends when the client leaves, breaks the protocol or says QUIT, or when
// the server stops.
func (c *conn) serve() {
	defer c.left()
	defer c.early.drop()
	defer c.reader.abandon()
	for c.turn() {
	}
}

// turn carries out what has been read, and reads more.
func (c *conn) turn() bool {
	breach := c.drain()
	c.settle()
	if breach != nil {
		c.writer.fail(breach.Error())
	}
	c.flush()
	if breach != nil || c.quit || c.err != nil || c.server.stopping.Load() {
		return false
	}
	return c.read()
}

// late is how long the rest of a command is waited for. Who has begun one holds
// memory that all share, and may be gone without a word.
type late struct {
	set       bool // there is a deadline
	milestone int  // of the reader, from which on it runs
}

// read reads more. Of a command that has begun each part must come in time.
func (c *conn) read() bool {
	begun := c.reader.begun()
	switch {
	case begun && c.late != late{true, c.reader.milestones}:
		c.late = late{true, c.reader.milestones}
		_ = c.net.SetReadDeadline(time.Now().Add(c.server.config.CommandTimeout))
	case !begun && c.late.set:
		c.late = late{}
		_ = c.net.SetReadDeadline(time.Time{})
	}
	if c.server.stopping.Load() {
		return false // a stop wakes by the deadline, which may just have been moved
	}
	err := c.reader.fill()
	if begun && errors.Is(err, os.ErrDeadlineExceeded) && !c.server.stopping.Load() {
		c.writer.fail("ERR the rest of the command did not come within " + c.server.config.CommandTimeout.String())
		c.flush()
	}
	return err == nil
}

// drain takes in every command that is complete.
func (c *conn) drain() error {
	for !c.quit && c.err == nil {
		q, ok, err := c.reader.next()
		if err != nil || !ok {
			return err
		}
		c.take(q)
	}
	return nil
}

// take plans a command and puts it into the batch.
func (c *conn) take(q request) {
	if q.refusal != "" {
		c.reject(q, q.refusal)
		return
	}
	cmd, trouble := c.server.table.find(q.args)
	switch {
	case trouble == "":
	case isHTTP(q.args[0]):
		c.server.suspect(c.net.RemoteAddr())
		c.reader.budget.Release(budget.Cost(q.bytes))
		c.quit = true
		return
	default:
		c.reject(q, trouble)
		return
	}
	c.note(cmd)
	c.planner.name, c.planner.refusal = cmd.name, ""
	switch {
	case !c.server.config.Store.Ready() && !cmd.hasFlag("loading"):
		c.reject(q, errLoading)
	case c.tx != txNone && !cmd.immediate:
		c.add(nil, queued, q.bytes)
	case cmd.plan != nil:
		c.plan(cmd, q)
	case cmd.local != nil:
		c.add(nil, c.local(cmd, q.args), q.bytes)
		c.quit = cmd.ends
	default:
		c.settle()
		cmd.alone(c, &c.writer, q.args)
		c.reader.budget.Release(budget.Cost(q.bytes))
		c.writer.spill()
	}
}

// isHTTP reports whether a command is the beginning of an HTTP request, or the one
// of its headers that none lacks. A page from anywhere in somebody's browser can
// send such requests here, and the lines of its body would be commands. So Redis
// ends the connection, too.
func isHTTP(name []byte) bool {
	return bytes.EqualFold(name, []byte("post")) || bytes.EqualFold(name, []byte("host:"))
}

func (c *conn) plan(cmd *command, q request) {
	if cmd.solo {
		c.settle()
	}
	r := cmd.plan(&c.planner, q.args)
	if c.planner.refusal != "" {
		r, c.planner.asked = fails(c.planner.refusal), nil
	}
	c.add(c.planner.asked, r, q.bytes)
	c.planner.forget()
	if cmd.solo {
		c.settle()
	}
}

// local makes a reply of a command that needs no store.
func (c *conn) local(cmd *command, args [][]byte) reply {
	return func(w *writer, _ []*kvpb.Response) { cmd.local(c, w, args) }
}

// add puts a command into the batch, after what it must not overtake.
func (c *conn) add(asked []ask, r reply, held int) {
	if !c.batch.add(asked, r, held) {
		c.settle()
		c.batch.add(asked, r, held)
	}
}

// settle answers all commands of the batch.
func (c *conn) settle() {
	if !c.batch.empty() {
		c.batch.settle(&c.writer)
	}
}

// note keeps what CLIENT LIST and INFO tell.
func (c *conn) note(cmd *command) {
	c.last.Store(cmd)
	c.active.Store(time.Now().UnixMilli())
	c.server.stats.commands.Add(1)
}

// flush sends what has been gathered. A client that does not read its answers
// is left after a while; until then it holds up nobody but itself.
func (c *conn) flush() {
	c.server.stats.failed.Add(c.writer.failed)
	c.writer.failed = 0
	if len(c.writer.buf) == 0 || c.err != nil {
		c.writer.buf = c.writer.buf[:0]
		return
	}
	for rest := c.writer.buf; len(rest) > 0 && c.err == nil; {
		n, err := c.send(rest[:min(len(rest), maxPartBytes)])
		c.server.stats.bytesOut.Add(int64(n))
		rest, c.err = rest[n:], err
	}
	if cap(c.writer.buf) > 2*maxReplyBytes {
		c.writer.buf = nil
	}
	c.writer.buf = c.writer.buf[:0]
}

// send writes a part of the answers, and reads on if the client does not take it.
func (c *conn) send(part []byte) (int, error) {
	_ = c.net.SetWriteDeadline(time.Now().Add(c.server.config.WriteTimeout))
	c.attend()
	defer c.resume()
	return c.net.Write(part)
}

// tell returns what the client said of itself.
func (c *conn) tell() about {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.about
}

func (c *conn) learn(change func(*about)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.about)
}

// lower is an argument as an option or the name of a command.
func lower(b []byte) string { return strings.ToLower(string(b)) }
