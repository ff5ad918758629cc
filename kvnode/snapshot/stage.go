package snapshot

import (
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Stage imports a snapshot into a new space. Not safe for concurrent use.
type Stage struct {
	header Header
	to     engine.Importer
	total  peerpb.SnapshotEnd
	whole  bool
}

// Begin starts the import of the snapshot that a header describes.
func Begin(e engine.Engine, h Header) (*Stage, error) {
	to, err := e.Import()
	if err != nil {
		return nil, fmt.Errorf("stage the state of shard %v: %w", h.Shard, err)
	}
	return &Stage{header: h, to: to}, nil
}

// Take adds a chunk, after checking it.
func (s *Stage) Take(c *peerpb.SnapshotChunk) error {
	switch {
	case s.whole:
		return errors.New("a chunk follows the end of a snapshot")
	case c.GetHeader() != nil:
		return errors.New("a second header in a snapshot")
	case c.GetEnd() != nil:
		return s.end(c.GetEnd())
	case crc32.Checksum(c.GetPairs(), castagnoli) != c.GetSum():
		return errors.New("a chunk of a snapshot was damaged on its way")
	}
	s.total.Bytes += uint64(len(c.GetPairs()))
	s.total.Sum = crc32.Update(s.total.Sum, castagnoli, c.GetPairs())
	for rest := c.GetPairs(); len(rest) > 0; s.total.Pairs++ {
		key, value, after, err := cutPair(rest)
		if err != nil {
			return err
		}
		if err := s.to.Add(key, value); err != nil {
			return err
		}
		rest = after
	}
	return nil
}

// end compares the received totals with the sender's.
func (s *Stage) end(e *peerpb.SnapshotEnd) error {
	if e.GetPairs() != s.total.Pairs || e.GetBytes() != s.total.Bytes || e.GetSum() != s.total.Sum {
		return fmt.Errorf("a snapshot of %d pairs, %d bytes arrived with %d pairs, %d bytes, or in another order",
			e.GetPairs(), e.GetBytes(), s.total.Pairs, s.total.Bytes)
	}
	s.whole = true
	return nil
}

// Bytes returns the bytes received so far.
func (s *Stage) Bytes() uint64 { return s.total.Bytes }

// Finish durably creates the space with the snapshot's data. No replica refers to the space yet.
func (s *Stage) Finish() (engine.Space, error) {
	if !s.whole {
		return 0, errors.New("a snapshot is truncated")
	}
	space, err := s.to.Finish()
	if err != nil {
		return 0, fmt.Errorf("finish the stage of shard %v: %w", s.header.Shard, err)
	}
	return space, nil
}

// Abort discards the received data. After Finish it has no effect.
func (s *Stage) Abort() { s.to.Abort() }
