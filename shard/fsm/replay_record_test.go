package fsm_test

import (
	"bytes"
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/partition"
)

var recordLevel = flag.Uint("record-level", 0, "write the log of this feature level to testdata/logs")

// A log that exists keeps its entries, and is only continued with the raise to the floor. So the log of a level that
// no release has yet must be deleted before it is recorded again.
func TestRecordALog(t *testing.T) {
	if *recordLevel == 0 {
		t.Skip("needs -record-level")
	}
	l := level.Of(uint64(*recordLevel))
	r := &recorder{replica: newReplica(t, l), level: l}
	if _, err := os.Stat(logPath(l)); err != nil {
		r.playScenes()
	} else {
		r.log = readLog(t, l)
		for _, e := range r.log {
			r.apply(e.data)
		}
	}
	r.raiseWithPreparedParts()
	writeLog(t, l, r.log)
}

// recorder proposes commands to a replica, and keeps their entries. The scenes are nearly the same at all levels, so a
// log also shows which commands its level refuses.
type recorder struct {
	*replica
	level level.Level // at which the log begins
	log   []recordedEntry
	// aheadMs is added to the time of the next entry.
	aheadMs uint64
	// coldStart is that of the next entry.
	coldStart bool
}

func (r *recorder) now() uint64 { return max(r.machine.State().Time, createdMs) }

// nextID differs for each entry, also in a continued log.
func (r *recorder) nextID() uint64 { return uint64(len(r.log) + 1) }

// propose puts the commands into one entry.
func (r *recorder) propose(commands ...command.Command) {
	r.t.Helper()
	h := command.Header{Proposer: 1, First: r.nextID() << 10, Time: r.now() + 1 + r.aheadMs, Count: len(commands), ColdStart: r.coldStart}
	if r.machine.State().Level >= past.Ancestry {
		h.HistoryID = 0xabc
	}
	var proposals []*fsm.Proposal
	for _, c := range commands {
		check(r.t, c.Validate())
		proposals = append(proposals, &fsm.Proposal{Command: c})
	}
	data := fsm.EncodeEntry(h, proposals, 0)
	outcomes, digest := r.apply(data)
	r.t.Logf("entry %d: %.400s", r.nextID(), describe(data, outcomes))
	r.log, r.aheadMs, r.coldStart = append(r.log, recordedEntry{data, digest}), 0, false
}

// send gives each command a session, which stores its outcome, and an entry of its own.
func (r *recorder) send(commands ...command.Command) {
	r.t.Helper()
	for _, c := range commands {
		r.propose(r.inSession(c))
	}
}

func (r *recorder) inSession(c command.Command) command.Command {
	c.Session = command.Session{Client: 1, Sequence: r.nextID(), AnsweredBelow: max(r.nextID(), 8) - 8, FirstSent: r.now()}
	return c
}

// pass lets time pass, and reaps what is then due.
func (r *recorder) pass(ms uint64) {
	r.aheadMs = ms
	r.propose(command.Command{Kind: command.Tick})
	due, err := r.machine.Due(r.now(), 1)
	check(r.t, err)
	for _, c := range due.Commands {
		r.propose(c)
	}
}

// sendInPieces sends a transaction in two pieces.
func (r *recorder) sendInPieces(writes ...command.Command) {
	data := command.BeginPieced(true)
	for i := range writes {
		data = writes[i].AppendTo(data)
	}
	id, half := r.nextID(), len(data)/2
	r.send(command.Piece{ID: id, Data: data[:half]}.Command(writes[0].Key))
	r.send(command.Piece{ID: id, Number: 1, Last: true, Data: data[half:]}.Command(writes[0].Key))
}

// step returns a step of a new attempt.
func (r *recorder) step(kind command.Kind, parts ...command.Command) command.Command {
	attempt := command.Attempt{ID: command.TxnID{byte(r.nextID()), byte(r.nextID() >> 8)}, Home: 1, Limit: r.now() + command.MaxTxnAhead}
	c := txn(kind, parts...)
	c.Step = &command.Step{Attempt: attempt, Hash: 2, Participants: []partition.Hash{2}}
	return c
}

// prepare returns the command that commits the prepared part.
func (r *recorder) prepare(parts ...command.Command) command.Command {
	c := r.step(command.TxnPrepare, parts...)
	r.send(c)
	return command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: c.Step.Attempt, Hash: 2, Commit: true}}
}

func txn(kind command.Kind, parts ...command.Command) command.Command {
	return command.Command{Kind: kind, Writes: parts, Number: int64(len(parts))}
}

func numbered(kind command.Kind, number uint64) command.Command {
	return command.Command{Kind: kind, Number: int64(number)}
}

func write(kind command.Kind, key string, number int64, value string) command.Command {
	return command.Command{Kind: kind, Key: []byte(key), Number: number, Value: []byte(value)}
}

func put(key, value string) command.Command { return write(command.Put, key, 0, value) }

func expiring(c command.Command, lifetime command.Lifetime, ms uint64) command.Command {
	c.Expiry = command.Expiry{Lifetime: lifetime, Ms: ms}
	return c
}

func guarded(c command.Command, condition command.Condition) command.Command {
	c.Condition = condition
	return c
}

// op returns the command that runs an op. A reading op must then be put into a transaction.
func op(key string, code collection.Code, flags uint32, ints []int64, args ...string) command.Command {
	o := collection.Op{Code: code, Flags: flags, Ints: ints, Args: words(args...)}
	c := command.Command{Kind: command.Collection, Key: []byte(key), Value: collection.AppendOp(nil, &o)}
	if !code.Writes() {
		c.Kind = command.CollectionRead
	}
	return c
}

// load returns the op that loads a collection from the given pieces.
func load(key string, typ collection.Type, pieces ...[]collection.Element) command.Command {
	var encoded []string
	offset := 0
	for i, elements := range pieces {
		p := collection.Piece{Type: typ, Offset: uint64(offset), Last: i == len(pieces)-1, Elements: elements}
		encoded = append(encoded, string(collection.AppendPiece(nil, &p)))
		offset += len(elements)
	}
	return op(key, collection.Load, 0, nil, encoded...)
}

func element(texts ...string) []collection.Element { return []collection.Element{words(texts...)} }

func words(texts ...string) (all [][]byte) {
	for _, text := range texts {
		all = append(all, []byte(text))
	}
	return all
}

// filler is a value that compresses well.
func filler(size int) string { return string(bytes.Repeat([]byte{'x'}, size)) }

// names returns distinct names of the given size, which differ at their ends.
func names(count, size int) (all []string) {
	for i := range count {
		all = append(all, filler(size-2)+string([]byte{byte(i >> 8), byte(i)}))
	}
	return all
}

// addMembers fills a sorted set, whose ranks then follow the order of the members.
func (r *recorder) addMembers(key string, members []string) {
	for some := range slices.Chunk(members, 6<<20/len(members[0])) {
		r.send(op(key, collection.ZAdd, 0, make([]int64, len(some)), some...))
	}
}
