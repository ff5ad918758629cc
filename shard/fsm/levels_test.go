package fsm

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func putProposal() *Proposal {
	return &Proposal{Command: command.Command{Kind: command.Put, Key: []byte("k")}}
}

func raiseProposal() *Proposal {
	return &Proposal{Command: command.Command{Kind: command.RaiseLevel, Number: int64(past.Replicated)}}
}

// runOf is the next entry of m, with one proposal, in at least the format of a level.
func runOf(m *Machine, l level.Level, p *Proposal) *Run {
	index, proposals := m.State().Applied.Index+1, []*Proposal{p}
	data := EncodeEntry(command.Header{Proposer: 1, First: index, Count: 1, Level: l}, proposals, 0)
	return &Run{Entries: raftmsg.Entries{{Index: index, Term: 1, Data: data}}.Raft(), Bound: []Bound{{index, proposals}}}
}

func TestTheStateDecidesWhetherAnEntryHasEffect(t *testing.T) {
	m, _ := emptyMachine(t)
	for i, step := range []struct {
		proposal *Proposal
		refusal  effect.Refusal
		format   byte // of the state afterwards
	}{{putProposal(), effect.AboveLevel, 2}, {raiseProposal(), 0, 3}, {putProposal(), 0, 3}} {
		if err := m.Apply(runOf(m, past.Replicated, step.proposal)); err != nil {
			t.Fatal(err)
		}
		if got, format := step.proposal.Outcome.Refusal, m.State().encode()[0]; got != step.refusal || format != step.format {
			t.Errorf("step %d: refusal %d and state format %d, want %d and %d", i, got, format, step.refusal, step.format)
		}
	}
	if s := m.State(); s.Version() != 1<<48|1 {
		t.Errorf("one put led to version %#x", s.Version())
	}
}

func TestAReplicaStopsAtALevelThatItDoesNotSupport(t *testing.T) {
	m, _ := emptyMachine(t)
	run := runOf(m, level.First, raiseProposal())
	run.Newest = level.First
	_, stateErr := parseState(State{Level: level.Newest + 1}.encode())
	for what, err := range map[string]error{"entry": m.Apply(run), "state": stateErr} {
		if err == nil || !strings.Contains(err.Error(), "install a release") {
			t.Errorf("%s: %v", what, err)
		}
	}
}
