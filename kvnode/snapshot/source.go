package snapshot

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Source reads a point-in-time view of a replica's state, to send it as a snapshot. It is not safe for concurrent
// use.
type Source struct {
	header Header
	it     engine.Iterator
	more   bool
	ended  bool
	total  peerpb.SnapshotEnd
	limit  int
	pairs  []byte // the buffer of every chunk
}

// Open starts to read a replica's current data as a snapshot. It fills the header with the applied index and
// configuration of that data. The index may be later than the one that Raft asked for (R25). Open fails if the
// receiver could not use the snapshot.
func Open(view engine.View, h Header, chunkBytes int) (*Source, error) {
	it, err := view.Export()
	if err != nil {
		return nil, fmt.Errorf("open the state of shard %v: %w", h.Shard, err)
	}
	s := &Source{header: h, it: it, limit: chunkBytes}
	if err := s.describe(); err != nil {
		it.Close()
		return nil, fmt.Errorf("send the state of shard %v to %v: %w", h.Shard, h.To, err)
	}
	s.header.Bytes = view.Size().Bytes
	s.more = it.First()
	return s, nil
}

// describe fills in the header from the view's applied state.
func (s *Source) describe() error {
	state, conf, err := fsm.LoadAt(s.it)
	if err != nil {
		return err
	}
	m := &s.header.Message
	requested := m.Snapshot.Metadata.Index
	switch {
	case state.Generation != s.header.Generation:
		return fmt.Errorf("it has generation %d, not the requested %d", state.Generation, s.header.Generation)
	case state.Applied.Index < requested:
		return fmt.Errorf("its applied index %d is below the requested %d", state.Applied.Index, requested)
	case state.Applied.Term > m.Term:
		return fmt.Errorf("it holds entries of term %d, and the replica led in term %d", state.Applied.Term, m.Term)
	case !s.header.Wanted && !slices.Contains(conf.Members(), s.header.To):
		return fmt.Errorf("the receiver has left the group") // such a receiver would ignore the snapshot (P-10)
	}
	m.Snapshot = &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{
		Index: state.Applied.Index, Term: state.Applied.Term, ConfState: conf.ConfState,
	}}
	s.header.Level = state.Level
	return nil
}

// Header returns the header that describes the snapshot's data.
func (s *Source) Header() Header { return s.header }

// Next returns the next chunk. The last chunk marks the end of the snapshot, and after it Next returns io.EOF.
// A chunk is valid until the next call.
func (s *Source) Next() (*peerpb.SnapshotChunk, error) {
	if s.ended {
		return nil, io.EOF
	}
	c := &peerpb.SnapshotChunk{Pairs: s.pairs[:0]}
	for s.more && len(c.Pairs) < s.limit {
		c.Pairs = appendPair(c.Pairs, s.it.Key(), s.it.Value())
		s.total.Pairs++
		s.more = s.it.Next()
	}
	if err := s.it.Err(); err != nil {
		return nil, fmt.Errorf("read the state of shard %v: %w", s.header.Shard, err)
	}
	if len(c.Pairs) == 0 {
		s.ended = true
		c.End = &s.total
		return c, nil
	}
	s.pairs = c.Pairs
	c.Sum = crc32.Checksum(c.Pairs, castagnoli)
	s.total.Bytes += uint64(len(c.Pairs))
	s.total.Sum = crc32.Update(s.total.Sum, castagnoli, c.Pairs)
	return c, nil
}

// Close releases the iterator.
func (s *Source) Close() { s.it.Close() }

func appendPair(b, key, value []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

// cutPair decodes the first key and value in b, and returns the remaining bytes too.
func cutPair(b []byte) (key, value, rest []byte, err error) {
	for _, part := range []*[]byte{&key, &value} {
		n, w := binary.Uvarint(b)
		if w <= 0 || n > uint64(len(b)-w) {
			return nil, nil, nil, fmt.Errorf("a pair is cut off")
		}
		*part, b = b[w:w+int(n)], b[w+int(n):]
	}
	return key, value, b, nil
}
