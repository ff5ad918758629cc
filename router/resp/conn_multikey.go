package resp

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// runInParts runs a command such as MGET for some of its keys at a time, and keeps only a summary
// of the responses. A request takes twenty times the memory of a short key.
func (c *conn) runInParts(cmd *command, q request) {
	c.executeBatch()
	if errText := c.checkParts(cmd, q.args); errText != "" {
		c.add(nil, fails(errText), q.bytes)
		return
	}
	began, firstKey := time.Now(), q.args[1]
	held, writes := q.bytes, cmd.hasFlag("write")
	s := &summary{values: q.args[1:1]} // each value takes the place of a key that is done
	collect := func(_ *writer, responses []*kvpb.Response) { s.add(responses) }
	partKeys := func() int {
		if c.batch.takesWhole(maxBatchRequests) {
			return maxBatchRequests
		}
		return ownRequests
	}
	for requests := range c.planParts(cmd, q.args, partKeys) {
		part := call{reply: collect, refs: len(requests)}
		if c.tracker != nil {
			part.reply = c.track(cmd, requests, collect)
		}
		c.batch.add(requests, part)
		c.executeBatch()
		if !c.server.budget.TryGrow(held, q.bytes+s.valueBytes) {
			c.add(nil, fails(c.server.errNoRoom(cmd, q.bytes+s.valueBytes)), held) // only reads have values
			return
		}
		held = q.bytes + s.valueBytes
		if s.first == noMemory.GetError() && c.server.budget.Exceeds(held+c.batch.lastWanted) {
			c.add(nil, fails(c.server.errNoRoom(cmd, held+c.batch.lastWanted)), held)
			return
		}
		if s.failed > 0 && !writes {
			break
		}
	}
	if took := time.Since(began); took >= slowAfter {
		c.recordSlow(cmd, firstKey, took)
	}
	cmd.summarize(&c.writer, *s)
	c.server.budget.Release(budget.Cost(held))
}

// checkParts checks all keys before the first part runs, so that a refusal has no effect.
func (c *conn) checkParts(cmd *command, args [][]byte) (errText string) {
	if len(args[1:])%cmd.keys.step != 0 {
		return errArity(cmd.name)
	}
	for requests := range c.planParts(cmd, args, func() int { return ownRequests }) {
		if c.planner.refusal != "" {
			return c.planner.refusal
		}
		if errText := c.permitRequests(cmd.name, requests); errText != "" {
			return errText
		}
	}
	return ""
}

// planParts yields the requests of each part. They are valid until the next.
func (c *conn) planParts(cmd *command, args [][]byte, partKeys func() int) iter.Seq[[]keyRequest] {
	return func(yield func([]keyRequest) bool) {
		defer c.planner.reset()
		for rest := args[1:]; len(rest) > 0; {
			n := min(len(rest), partKeys()*cmd.keys.step)
			c.planner.requests = c.planner.requests[:0]
			cmd.plan(&c.planner, slices.Concat(args[:1], rest[:n]))
			if !yield(c.planner.requests) {
				return
			}
			clear(c.planner.requests)
			rest = rest[n:]
		}
	}
}

// summary is what the reply to a command with many keys needs of their responses.
type summary struct {
	keys, existed, failed int
	first, unknown        *kvpb.ErrorDetail // the first failure, and the first that is no refusal
	mixed                 bool              // not all failures are the same one, as those of a keyGroup are

	values     [][]byte // of reads, nil for a missing key; collected unless the slice is nil
	valueBytes int
}

func summaryOf(responses []*kvpb.Response) (s summary) {
	s.add(responses)
	return s
}

func (s *summary) add(responses []*kvpb.Response) {
	s.keys += len(responses)
	for _, a := range responses {
		got := a.GetGet()
		if d := a.GetError(); d.GetWrongType() {
			got = &kvpb.GetResponse{} // MGET of a collection
		} else if d != nil {
			s.addFailure(d)
		} else if got.GetFound() || write.ResultOf(a).Existed {
			s.existed++
		}
		if got != nil && s.values != nil {
			s.addValue(got)
		}
	}
}

func (s *summary) addFailure(d *kvpb.ErrorDetail) {
	s.failed++
	if s.first == nil {
		s.first = d
	}
	s.mixed = s.mixed || d != s.first
	if s.unknown == nil && d.Kind != kvpb.Kind_KIND_REFUSED {
		s.unknown = d
	}
}

func (s *summary) addValue(got *kvpb.GetResponse) {
	var value []byte
	switch {
	case len(got.Value) > 0:
		value = got.Value
	case got.Found:
		value = []byte{}
	}
	s.values = append(s.values, value)
	s.valueBytes += len(value)
}

// writeFailure returns the error for a write in which some keys failed. A refusal promises no
// effect, so a partly applied command must not return one.
func (s *summary) writeFailure() string {
	together := s.keys > 1 && !s.mixed
	if s.failed == s.keys && (s.unknown == nil || together) {
		return textOf(s.first)
	}
	return fmt.Sprintf("UNKNOWN %d of %d keys were written, for the others: %s", s.keys-s.failed, s.keys, textOf(cmp.Or(s.unknown, s.first)))
}
