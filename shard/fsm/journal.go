package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The journal lets a recovery send a replica just the missing log entries, instead of all the data (R60). The state
// machine writes each applied entry to the journal, in the same batch as the entry's effects. So if the effects
// survive a power failure, the entry survives too.
//
// A journal record holds consecutive entries (an Excerpt). All numbers except the format are uvarints:
//   - the format, as u8
//   - the index, term and time of the state before the entries
//   - the number of voters, and their IDs
//   - the number of entries, and the term, type and length of each entry
//   - the data of the entries
//
// A record's key holds its first and last log index. The first record of a generation has 0 as its first index, so a
// lookup of index 0 finds it.
const journalFormat = 1

// Excerpt is a series of committed entries of one generation.
type Excerpt struct {
	// After and Time are the shard's applied position and time just before the first of the entries.
	After raftlog.Position
	Time  uint64
	// Voters are the voters with which the generation began. They are set only if Entries starts with the
	// generation's first entry.
	Voters  []uint64
	Entries []*raftpb.Entry
}

// journal collects the entries that a machine has applied since its last Flush.
type journal struct {
	pending Excerpt
	head    []byte   // a reused buffer for the header of a record
	parts   [][]byte // a reused list of the byte slices that make up one journal record
}

// add buffers a log entry for the next journal record. s and c are the shard's state and configuration just before
// the entry is applied.
func (j *journal) add(e *raftpb.Entry, s *State, c *Configuration) {
	x := &j.pending
	if len(x.Entries) == 0 {
		x.After, x.Time, x.Voters = s.Applied, s.Time, nil
		if ident.GenerationOf(s.Applied.Term) < ident.GenerationOf(e.GetTerm()) {
			x.Voters = c.Voters
		}
	}
	x.Entries = append(x.Entries, e)
}

// flush adds the buffered log entries to the batch as one journal record. Call it after adding the writes that those
// entries have caused. The engine can then recognize a value that is in both a write and the journal record, and
// avoid storing it twice.
func (j *journal) flush(b engine.Batch, shard ident.ShardID) {
	x := &j.pending
	if len(x.Entries) == 0 {
		return
	}
	key := engine.JournalKey{JournalStream: streamOf(shard, x.end()), First: x.After.Index + 1, Last: x.end().Index}
	if x.Voters != nil {
		key.First = 0
	}
	j.head = appendUvarints(append(j.head[:0], journalFormat), x.After.Index, x.After.Term, x.Time, uint64(len(x.Voters)))
	j.head = appendUvarints(j.head, x.Voters...)
	j.head = appendUvarints(j.head, uint64(len(x.Entries)))
	j.parts = append(j.parts[:0], nil)
	for i := range x.Entries {
		e := x.Entries[i]
		j.head = appendUvarints(j.head, e.GetTerm(), uint64(e.GetType()), uint64(len(e.Data)))
		j.parts = append(j.parts, e.Data)
	}
	j.parts[0] = j.head
	b.Journal(key, j.parts)
	clear(j.parts)
	clear(x.Entries)
	x.Entries = x.Entries[:0]
	if cap(x.Entries) > usualWrites {
		*j = journal{}
	}
}

func appendUvarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// streamOf returns the JournalStream to which the log entry at the given position belongs.
func streamOf(shard ident.ShardID, at raftlog.Position) engine.JournalStream {
	return engine.JournalStream{Shard: uint64(shard), Generation: ident.GenerationOf(at.Term)}
}

func parseExcerpt(record []byte) (Excerpt, error) {
	if err := keys.CheckFormat(record, journalFormat); err != nil {
		return Excerpt{}, fmt.Errorf("a record of the journal: %w", err)
	}
	rest, ended := record[1:], false
	uvarint := func() uint64 {
		v, n := binary.Uvarint(rest)
		ended = ended || n <= 0
		rest = rest[max(n, 0):]
		return v
	}
	x := Excerpt{After: raftlog.Position{Index: uvarint(), Term: uvarint()}, Time: uvarint()}
	for left := uvarint(); left > 0 && !ended; left-- {
		x.Voters = append(x.Voters, uvarint())
	}
	var lengths []uint64
	for left := uvarint(); left > 0 && !ended; left-- {
		x.Entries = append(x.Entries, raftmsg.Entry{Index: x.end().Index + 1, Term: uvarint(), Type: raftpb.EntryType(uvarint())}.Raft())
		lengths = append(lengths, uvarint())
	}
	for i, n := range lengths {
		if n > uint64(len(rest)) {
			return Excerpt{}, errMalformedJournal
		}
		x.Entries[i].Data, rest = rest[:n:n], rest[n:]
	}
	if ended || len(rest) > 0 || len(x.Entries) == 0 {
		return Excerpt{}, errMalformedJournal
	}
	return x, nil
}

var errMalformedJournal = errors.New("a record of the journal is malformed")

// end returns the position of the last entry, or x.After if there are no entries.
func (x *Excerpt) end() raftlog.Position {
	if len(x.Entries) == 0 {
		return x.After
	}
	last := x.Entries[len(x.Entries)-1]
	return raftlog.Position{Index: last.GetIndex(), Term: last.GetTerm()}
}

// skipTo drops the entries up to and including the given index, and advances x.After and x.Time to match.
func (x *Excerpt) skipTo(index uint64) {
	for len(x.Entries) > 0 && x.After.Index < index {
		e := x.Entries[0]
		if h, _, err := command.Decode(e.Data); err == nil && e.GetType() == raftpb.EntryNormal {
			x.Time = max(x.Time, h.Time)
		}
		x.After, x.Voters, x.Entries = raftlog.Position{Index: e.GetIndex(), Term: e.GetTerm()}, nil, x.Entries[1:]
	}
}

// Join checks that the log entries in x can be applied on top of the state s (R61). They must directly follow s. They
// must end either before the index of "goal", or exactly at its index and term.
//
// Join returns the state and configuration to apply the entries to. These are s and c, unless the entries begin a
// later generation.
//
// The shard's time in x must also match s. Index and term are not enough, because a cluster reuses them after a
// restore from copied data directories.
func (x *Excerpt) Join(s State, c Configuration, goal raftlog.Position) (State, Configuration, error) {
	end, generation := x.end(), ident.GenerationOf(x.end().Term)
	switch {
	case x.After != s.Applied || x.Time != s.Time:
		return s, c, fmt.Errorf("they follow %v at time %d, and the state is %v at time %d", x.After, x.Time, s.Applied, s.Time)
	case end.Index >= goal.Index && end != goal:
		return s, c, fmt.Errorf("they lead to %v instead of %v", end, goal)
	case generation < s.Generation, generation > s.Generation && len(x.Voters) == 0:
		return s, c, fmt.Errorf("they are of generation %d, and the state is of generation %d", generation, s.Generation)
	case c.End != nil:
		return s, c, errors.New("the state has ended in a split")
	case generation > s.Generation:
		begun := Configuration{Index: s.Applied.Index, Fence: c.Fence, Departed: c.Departed}
		begun.Voters = x.Voters
		return s.InGeneration(generation), begun, nil
	}
	return s, c, nil
}
