package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// End describes the log entry at which a splitting shard hands over to its children (S12). The children start from
// the parent's state at that entry, and would miss any later change. So the parent executes no later entries, and
// only advances its applied position.
type End struct {
	At raftlog.Position
	// Split is the encoded description of the split, from the EndShard command that completed it. The state machine
	// saves these bytes without decoding them.
	Split []byte
}

const (
	// A shard that has completed a split stores an End record. The record begins with the byte endFormat. Next come
	// End.At.Index and End.At.Term, each as u64, and finally the bytes of End.Split.
	endFormat    = 1
	endHeadBytes = 1 + 2*8
)

// applySplit applies a Mark command, which begins a split, or an EndShard command, which completes one. Like a
// membership change, the command has no effect if its fence or configuration index is outdated, or if the Raft
// configuration is joint (R23).
func (m *Machine) applySplit(c *command.Command, e *raftpb.Entry, run *Run) {
	if c.Fence.Less(m.conf.Fence) || uint64(c.Number) != m.conf.Index || m.conf.Joint() {
		return
	}
	// Do not complete the split while a transaction is prepared, because its locks cannot be divided between the
	// children (X11).
	if c.Kind == command.EndShard && m.hasParts() {
		return
	}
	m.raiseFence(c.Fence, run)
	if c.Kind == command.Mark {
		run.Marked = c.Value
		return
	}
	m.conf.End = &End{At: raftlog.Position{Index: e.GetIndex(), Term: e.GetTerm()}, Split: bytes.Clone(c.Value)}
	m.changed = true
	run.Changes = append(run.Changes, Reconfiguration{Conf: m.conf})
}

// refuseAfterEnd refuses proposals that entered the log too late, after the entry that completed a split. From that
// entry on, the child shards own the keys, and this shard executes no commands.
func refuseAfterEnd(proposals []*Proposal) {
	for _, p := range proposals {
		p.Outcome = effect.Outcome{Refusal: effect.ShardEnded}
	}
}

func (e *End) encode() []byte {
	b := binary.LittleEndian.AppendUint64([]byte{endFormat}, e.At.Index)
	b = binary.LittleEndian.AppendUint64(b, e.At.Term)
	return append(b, e.Split...)
}

// loadEnd reads the End record. It returns nil if the shard has not completed a split.
func loadEnd(view engine.View) (*End, error) {
	b, ok, err := view.Get(keys.End)
	if err != nil || !ok {
		return nil, err
	}
	if err := keys.CheckFormat(b, endFormat); err != nil {
		return nil, fmt.Errorf("the end of the shard: %w", err)
	}
	if len(b) < endHeadBytes {
		return nil, errors.New("the end of the shard is truncated")
	}
	at := raftlog.Position{Index: binary.LittleEndian.Uint64(b[1:]), Term: binary.LittleEndian.Uint64(b[9:])}
	return &End{At: at, Split: b[endHeadBytes:]}, nil
}
