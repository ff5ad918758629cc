package optimistic

import "github.com/miruvor/miruvor/shard/command"

// A job that uses a long string is [large] (C44). It keeps a string that it has put as a plain value, and commits that
// as one Put, from which the shard builds the bitmap.

// AllowLong implements effect.LongStrings.
func (s *records) AllowLong() error { return s.tx.Enlarge() }

// admitLongPut prepares the job for putting a long string, or returns the error that ends the job.
func (s *records) admitLongPut(key []byte, bytes int) error {
	s.tx.large.longestPut = max(s.tx.large.longestPut, bytes)
	if err := s.tx.Enlarge(); err != nil || bytes <= MaxCommitBytes {
		return err
	}
	if inPieces, err := s.tx.UsePieces(key); inPieces || err != nil {
		return err
	}
	return s.tx.tooManyBytes(MaxCommitBytes)
}

// acceptLongPut chooses how the commit carries a long string that the job has put. Only a commit in pieces may have
// such a Put. A commit over several hashes has an op instead, for which admitLongPut has found the string short enough.
func (tx *Tx) acceptLongPut(e *entry) {
	switch {
	case !e.hasUnsentValue() || len(e.value) <= command.MaxValue:
	case tx.hasOnlyHash(e.hash):
		tx.large.inPieces = true
		tx.large.longPutBytes += len(e.value)
	default:
		e.putByOp()
	}
}
