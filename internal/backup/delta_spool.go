package backup

import (
	"bufio"
	"errors"
	"io"
	"iter"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// recordSpool is a temporary file of records. It holds only one of them in memory.
type recordSpool struct {
	spool *bulk.Spool // nil before the first record
}

func (s *recordSpool) add(r *kvpb.Record) (err error) {
	if s.spool == nil {
		if s.spool, err = bulk.NewSpool(); err != nil {
			return tempError(err)
		}
	}
	body, err := r.MarshalVT()
	if err != nil {
		return err
	}
	return tempError(writeFrame(s.spool, body))
}

// records yields them in the order in which they were added, and stops at the first error.
func (s *recordSpool) records() iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		if s.spool == nil {
			return
		}
		run := sortedRun{from: bufio.NewReader(io.NewSectionReader(s.spool, 0, s.spool.End))}
		err := s.spool.Flush()
		for err == nil {
			err = run.advance()
			if err == nil && !yield(run.record, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, tempError(err))
		}
	}
}

func (s *recordSpool) close() {
	if s.spool != nil {
		s.spool.Close()
	}
}
