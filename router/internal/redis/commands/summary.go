package commands

import (
	"cmp"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Summary accumulates what is needed for the reply of a command with many keys, so that the response for each key can
// be dropped.
type Summary struct {
	keys, existed, Failed int
	// First is the first failure of any kind. "unknown" is the first failure of a request that may have taken effect.
	First, unknown *kvpb.ErrorDetail
	// mixed is true if the command's keys have failed with different errors. It shows that the keys were sent
	// separately, because one atomic request would give them all the same error.
	mixed bool

	// Values holds the values that were read, with nil for a missing key. To collect them, set Values to a non-nil
	// slice before calling Add.
	Values     [][]byte
	ValueBytes int
}

func summaryOf(responses []*kvpb.Response) (s Summary) {
	s.Add(responses)
	return s
}

func (s *Summary) Add(responses []*kvpb.Response) {
	s.keys += len(responses)
	for _, a := range responses {
		got := a.GetGet()
		if d := a.GetError(); isWrongType(d) {
			got = &kvpb.GetResponse{} // MGET treats a collection as a missing key
		} else if d != nil {
			s.addFailure(d)
		} else if got.GetFound() || write.ResultOf(a).Existed {
			s.existed++
		}
		if got != nil && s.Values != nil {
			s.addValue(got)
		}
	}
}

func (s *Summary) addFailure(d *kvpb.ErrorDetail) {
	s.Failed++
	if s.First == nil {
		s.First = d
	}
	s.mixed = s.mixed || d != s.First
	if s.unknown == nil && d.Kind != kvpb.Kind_KIND_REFUSED {
		s.unknown = d
	}
}

func (s *Summary) addValue(got *kvpb.GetResponse) {
	var value []byte
	switch {
	case len(got.Value) > 0:
		value = got.Value
	case got.Found:
		value = []byte{}
	}
	s.Values = append(s.Values, value)
	s.ValueBytes += len(value)
}

// writeFailure returns the error reply for a write in which some keys failed. A refusal promises that nothing was
// written, so a partly applied command must not be reported as refused.
func (s *Summary) writeFailure() error {
	together := s.keys > 1 && !s.mixed
	if s.Failed == s.keys && (s.unknown == nil || together) {
		return ErrorOf(s.First)
	}
	return fmt.Errorf("UNKNOWN %d of %d keys were written, for the others: %w", s.keys-s.Failed, s.keys, ErrorOf(cmp.Or(s.unknown, s.First)))
}

// Lookups counts the keyspace hits and misses that INFO reports.
type Lookups struct{ Hits, Misses int64 }

// Count counts each get in a response as a keyspace hit or miss. It ignores errors, and the responses to writes.
func (l *Lookups) Count(r *kvpb.Response) {
	l.countGet(r.GetGet())
	for _, answer := range r.GetTxn().GetAnswers() {
		l.countGet(answer.GetGet())
	}
}

// CountWrite counts a hit or a miss for a write that returns the key's previous value, such as GETEX.
func (l *Lookups) CountWrite(call write.Call, r *kvpb.Response) {
	if write.Of(call).ReturnPrevious && r.GetError() == nil {
		l.countGet(&kvpb.GetResponse{Found: write.ResultOf(r).Previous != nil})
	}
}

// CountWrites counts the keyspace hits and misses of a single write, or of the writes in a Txn. A write counts only
// if it returns the key's previous value, as GETEX does.
func (l *Lookups) CountWrites(req *KeyRequest, r *kvpb.Response) {
	txn, answers := req.Request.GetTxn(), r.GetTxn().GetAnswers()
	switch {
	case req.ShowsPrevious:
		l.CountWrite(req.Request, r)
	case txn != nil && len(answers) > 0:
		for i, op := range write.Branch(txn, r.GetTxn()) {
			if i < len(answers) && write.Of(op.GetWrite()).ReturnPrevious {
				l.CountWrite(op.GetWrite(), write.FromTxn(answers[i]))
			}
		}
	}
}

func (l *Lookups) countGet(got *kvpb.GetResponse) {
	switch {
	case got == nil:
	case got.Found:
		l.Hits++
	default:
		l.Misses++
	}
}
