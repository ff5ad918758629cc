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

// End describes the log entry with which a shard ended in a split (S12). The children begin with the shard's state at
// that entry, so no later entry may change anything but the applied position.
type End struct {
	At raftlog.Position
	// Split is the value of the EndShard command. Only the store reads it.
	Split []byte
}

const (
	endFormat    = 1 // u8 format, u64 index, u64 term, the command's value
	endHeadBytes = 1 + 2*8
)

// applySplit applies a Mark or an EndShard, which begin and end a split. Like a membership change, either has no
// effect if its fence or configuration index is outdated, or if the configuration is joint (R23).
func (m *Machine) applySplit(c *command.Command, e *raftpb.Entry, run *Run) {
	if c.Fence.Less(m.conf.Fence) || uint64(c.Number) != m.conf.Index || m.conf.Joint() {
		return
	}
	if c.Kind == command.EndShard && m.hasParts() { // A split never divides a prepared transaction and its locks (X11).
		return
	}
	m.raiseFence(c.Fence, run)
	if c.Kind == command.Mark {
		run.Marked = c.Value
		return
	}
	m.conf.End = &End{At: raftlog.Position{Index: e.Index, Term: e.Term}, Split: bytes.Clone(c.Value)}
	m.changed = true
	run.Changes = append(run.Changes, Reconfiguration{Conf: m.conf})
}

// refuseAfterEnd refuses the proposals of an entry that is applied after a split has ended the shard.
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

// loadEnd reads the End that is stored in a space. It returns nil if the shard has not ended in a split.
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
