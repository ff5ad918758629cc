package daemons

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"path"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/reflect/protoreflect"
	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// These kinds of messages have a meaning for the test. Other kinds are named after their gRPC method.
const (
	storeRequest = "Shards/Serve:" // followed by the call, such as "get"
	raftMessage  = "Peers/Deliver:raft"
	termCheck    = "Peers/Deliver:term_check"
	logEntry     = "log-entries" // counted once for each follower that is sent the entry
)

// wiretap decodes all connections between machines, and counts their messages by kind. It needs no help from the
// daemons, so it also sees a message that no metric counts.
type wiretap struct {
	t *testing.T

	mu        sync.Mutex
	counts    map[string]int
	snapshots map[*machine]int // by sender
}

func tapNetwork(t *testing.T, site *Site) *wiretap {
	w := &wiretap{t: t, counts: map[string]int{}, snapshots: map[*machine]int{}}
	site.network.tap = func(caller *machine) (sent, received io.Writer) {
		c := &decodedConn{tap: w, caller: caller, methods: map[uint32]string{}}
		return &decodedStream{conn: c, fromCaller: true}, &decodedStream{conn: c}
	}
	return w
}

// take returns the counts since the last call.
func (w *wiretap) take() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	counts := maps.Clone(w.counts)
	clear(w.counts)
	return counts
}

// takeSnapshots returns how many snapshots each store has begun to send since the last call.
func (w *wiretap) takeSnapshots() map[*machine]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	snapshots := maps.Clone(w.snapshots)
	clear(w.snapshots)
	return snapshots
}

func (w *wiretap) check(err error) {
	if err != nil {
		w.t.Errorf("decode a connection: %v", err)
	}
}

// decodedConn is a connection that speaks DRPC or gRPC. The wiretap's lock guards it.
type decodedConn struct {
	tap    *wiretap
	caller *machine
	// next decodes one frame of the connection's protocol, and returns its size, or 0 if it is incomplete.
	next    func(s *decodedStream, from []byte) int
	methods map[uint32]string // by stream; DRPC has only the stream 0
	headers *hpack.Decoder
}

// decodedStream is one direction of a connection.
type decodedStream struct {
	conn       *decodedConn
	fromCaller bool
	unread     bytes.Buffer
	message    []byte // the frames of an incomplete DRPC message
}

func (s *decodedStream) Write(p []byte) (int, error) {
	c := s.conn
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	s.unread.Write(p)
	if s.fromCaller && c.next == nil {
		s.readPreface()
	}
	for n := 1; n > 0 && c.next != nil; s.unread.Next(n) {
		n = c.next(s, s.unread.Bytes())
	}
	return len(p), nil
}

func (s *decodedStream) readPreface() {
	switch start := s.unread.String(); {
	case strings.HasPrefix(start, drpcmigrate.DRPCHeader):
		s.unread.Next(len(drpcmigrate.DRPCHeader))
		s.conn.next = (*decodedStream).nextOfDRPC
	case strings.HasPrefix(start, http2.ClientPreface):
		s.unread.Next(len(http2.ClientPreface))
		s.conn.next, s.conn.headers = (*decodedStream).nextOfGRPC, hpack.NewDecoder(4096, nil)
	case strings.HasPrefix(start, "RELAY"): // It leads to a store that the router cannot reach.
		s.conn.next = func(_ *decodedStream, from []byte) int { return len(from) }
	case len(start) >= len(http2.ClientPreface):
		s.conn.tap.t.Errorf("a connection speaks an unknown protocol: %.40q", start)
	}
}

// nextOfGRPC counts each DATA frame that is not empty as one message. Only a message above 16 KiB has several.
func (s *decodedStream) nextOfGRPC(from []byte) int {
	const headerBytes = 9
	if len(from) < headerBytes {
		return 0
	}
	c, size, stream := s.conn, headerBytes+int(binary.BigEndian.Uint32(from)>>8), binary.BigEndian.Uint32(from[5:])
	if len(from) < size {
		return 0
	}
	switch kind := http2.FrameType(from[3]); {
	case kind == http2.FrameHeaders && s.fromCaller:
		fields, err := c.headers.DecodeFull(from[headerBytes:size])
		c.tap.check(err)
		for _, f := range fields {
			if f.Name == ":path" {
				c.methods[stream] = shortMethod(f.Value)
			}
		}
	case kind == http2.FrameData && size > headerBytes:
		c.tap.counts[c.methods[stream]]++
	}
	return size
}

// shortMethod turns "/miruvor.kv.v1.KV/Get" into "KV/Get".
func shortMethod(full string) string { return path.Ext(path.Dir(full))[1:] + "/" + path.Base(full) }

func (s *decodedStream) nextOfDRPC(from []byte) int {
	c := s.conn
	rest, frame, ok, err := drpcwire.ParseFrame(from)
	c.tap.check(err)
	if !ok {
		return 0
	}
	s.message = append(s.message, frame.Data...)
	if frame.Done {
		s.countDRPC(frame.Kind, s.message)
		s.message = s.message[:0]
	}
	return len(from) - len(rest)
}

func (s *decodedStream) countDRPC(kind drpcwire.Kind, message []byte) {
	c, w := s.conn, s.conn.tap
	switch method := c.methods[0]; {
	case kind == drpcwire.KindInvoke:
		c.methods[0] = shortMethod(string(message))
		if c.methods[0] == "Peers/Snapshot" {
			w.snapshots[c.caller]++
		}
	case kind != drpcwire.KindMessage:
	case bytes.Equal(message, []byte{0}):
		w.counts[method+":keepalive"]++
	case method == "Shards/Serve":
		w.countCalls(message, s.fromCaller)
	case !s.fromCaller: // A store answers another only once on each stream.
	case method == "Peers/Deliver":
		w.countEnvelopes(message)
	default:
		w.counts[method]++
	}
}

// countCalls counts responses too, because a write can answer the requests of watches that have waited since before it.
func (w *wiretap) countCalls(message []byte, areRequests bool) {
	count := func(m protoreflect.Message) {
		name := "probe"
		if call := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); call != nil {
			name = string(call.Name())
		}
		w.counts[storeRequest+name]++
	}
	var requests kvpb.Requests
	var responses kvpb.Responses
	if areRequests {
		w.check(requests.UnmarshalVT(message))
	} else {
		w.check(responses.UnmarshalVT(message))
	}
	for _, r := range requests.Requests {
		count(r.ProtoReflect())
	}
	for _, r := range responses.Responses {
		count(r.ProtoReflect())
	}
}

func (w *wiretap) countEnvelopes(message []byte) {
	var frame peerpb.Frame
	w.check(frame.UnmarshalVT(message))
	for _, e := range frame.Envelopes {
		switch {
		case e.TermCheck != nil:
			w.counts[termCheck]++
		case e.Shard == 0:
			w.counts["Peers/Deliver:heartbeat"]++
		default:
			w.counts[raftMessage]++
			var m raftmsg.Message
			w.check(m.Unmarshal(e.Message))
			if len(m.Entries) > 0 {
				w.counts[logEntry] += len(m.Entries)
			}
		}
	}
}
