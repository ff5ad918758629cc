package resp_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/write"
)

// scripted is a connection of a client that says what it has to say and
// leaves.
type scripted struct {
	net.Conn

	says    io.Reader
	heard   bytes.Buffer
	largest int // capacity of a buffer that was written
	closed  chan struct{}
}

func (c *scripted) Read(b []byte) (int, error)         { return c.says.Read(b) }
func (c *scripted) SetReadDeadline(t time.Time) error  { return nil }
func (c *scripted) SetWriteDeadline(t time.Time) error { return nil }
func (c *scripted) RemoteAddr() net.Addr               { return &net.TCPAddr{} }
func (c *scripted) LocalAddr() net.Addr                { return &net.TCPAddr{} }
func (c *scripted) Close() error                       { close(c.closed); return nil }

func (c *scripted) Write(b []byte) (int, error) {
	c.largest = max(c.largest, cap(b))
	return c.heard.Write(b)
}

// once listens for one connection.
type once struct{ conns chan net.Conn }

func (l once) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l once) Close() error   { return nil }
func (l once) Addr() net.Addr { return &net.TCPAddr{} }

// converse returns all that a new server answers to one client. Each read of the
// server is one read of input, so the test decides where the stream is cut. It
// runs in virtual time, because a server has little patience after the end of the input.
func converse(t *testing.T, store resp.Store, input io.Reader) (heard string) {
	t.Helper()
	waittest.InVirtualTime(t, func(t *testing.T) { heard = play(t, store, input).heard.String() })
	return heard
}

func play(t *testing.T, store resp.Store, input io.Reader) *scripted {
	t.Helper()
	s, err := resp.New(resp.Config{Store: store, AllowFlush: true, Version: "test"})
	if err != nil {
		t.Fatal(err)
	}
	c := &scripted{says: input, closed: make(chan struct{})}
	l := once{make(chan net.Conn, 1)}
	l.conns <- c
	close(l.conns)
	if err := s.Serve(context.Background(), l); err != nil {
		t.Fatal(err)
	}
	<-c.closed
	return c
}

// FuzzConversation sends anything to a whole server: no request leaves that
// breaks a limit, and what comes back is the protocol to its last byte.
func FuzzConversation(f *testing.F) {
	for _, commands := range []string{
		"SET a 1 EX 5 NX GET", "INCRBYFLOAT a 1e5000", "SETRANGE a 4194304 v", "MSET a 1 b 2 a 3", "MSETNX {t}a 1 {t}b 2",
		"SCAN 0 MATCH [a-\\]* COUNT 9223372036854775807 TYPE string", "HELLO 3 AUTH default x SETNAME \x00", "GETEX a PXAT -1",
		"EXPIRE a 9223372036854775807 GT", "COMMAND DOCS get nosuch", "CLIENT LIST ID 1 2 x",
		"CONFIG GET * max*", "GETRANGE a -9223372036854775808 9223372036854775807",
		"INFO everything", "FLUSHALL ASYNC", "KEYS *", "RANDOMKEY", "OBJECT HELP", "COMMAND INFO get", "RESET", "SELECT 99999999999", "MGET", "MULTI",
		"WATCH a", "EVAL return(redis.call('incr',KEYS[1])) 1 a", "DELEX a IFNE 1", "CLIENT REPLY SKIP",
	} {
		f.Add([]byte(resptest.Pipeline("set a 41", commands, "get a")))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		m := resptest.NewStore()
		heard := play(t, m, bytes.NewReader(stream)).heard.String() // in real time, which ends an endless script
		if err := redistest.WellFormed(strings.NewReader(heard)); err != nil {
			t.Fatalf("%q is answered with what is no answer: %v", stream, err)
		}
		for _, r := range m.Started {
			withinLimits(t, r)
		}
	})
}

// withinLimits checks what must hold of every key that leaves for a shard. The
// shards check the rest.
func withinLimits(t *testing.T, r *kvpb.Request) {
	keys := []string{keyOf(r)}
	switch call := r.Call.(type) {
	case *kvpb.Request_BatchWrite:
		keys = keys[:0]
		for _, w := range call.BatchWrite.Writes {
			keys = append(keys, string(write.Of(w).Key))
		}
	case *kvpb.Request_Put, *kvpb.Request_Get, *kvpb.Request_Increment:
	default:
		return // keyOf knows no others
	}
	for _, key := range keys {
		if len(key) > 4<<10 {
			t.Fatalf("a request leaves with a key of %d bytes: %.60v", len(key), r)
		}
	}
}

func TestTheReplyCheckerRejectsMalformedReplies(t *testing.T) {
	for text, well := range map[string]bool{
		"": true, "+OK\r\n": true, "*2\r\n:1\r\n$-1\r\n": true, "%1\r\n+a\r\n_\r\n": true,
		"+OK": false, "*2\r\n:1\r\n": false, "$3\r\nab\r\n": false, "OK\r\n": false, "+OK\r\n+": false, "+a\nb\r\n": false, ":x\r\n": false, "$2\r\nabcd": false,
	} {
		if err := redistest.WellFormed(strings.NewReader(text)); (err == nil) != well {
			t.Errorf("%q: %v", text, err)
		}
	}
}
