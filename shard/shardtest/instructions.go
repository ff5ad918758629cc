package shardtest

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// instruct runs a test command that gives a member an instruction, as the placement driver would. The forms are:
//
//	remove 3 under 5.1 [on 7] via 1
//	fence 5.2 via 1
//	transfer to 2 via 1
//
// The first line tells member 1 to remove member 3; "promote" and "demote" have the same syntax. "5.1" is a fence:
// number 1 in the driver's term 5. "on 7" means that the change was planned for the Raft configuration at log index
// 7. The default is the member's applied configuration.
func (g *Group) instruct(words []string) error {
	n := len(words)
	if n < 4 || words[n-2] != "via" {
		return fmt.Errorf("an instruction ends with: via <member>")
	}
	via, err := g.member(words[n-1])
	if err != nil {
		return err
	}
	confIndex := via.replica.Configuration().Index
	switch words[0] {
	case "fence":
		f, err := parseFence(words[1])
		via.replica.RaiseFence(f)
		return err
	case "transfer":
		to, err := g.member(words[2])
		if err != nil {
			return err
		}
		return g.report(via, via.replica.Transfer(to.kept.Peer, confIndex))
	}
	c, err := g.change(words[:n-2], confIndex)
	if err != nil {
		return err
	}
	return g.report(via, via.replica.Change(c))
}

// report prints why an instruction had no effect, if there is an error. It returns nil, so that the test continues.
func (g *Group) report(m *member, why error) error {
	if why != nil {
		g.say("%d: %v", m.number, why)
	}
	return nil
}

func (g *Group) change(words []string, confIndex uint64) (c shard.Change, err error) {
	kind, ok := map[string]raftpb.ConfChangeType{
		"remove": raftpb.ConfChangeRemoveNode, "promote": raftpb.ConfChangeAddNode, "demote": raftpb.ConfChangeAddLearnerNode,
	}[words[0]]
	if !ok || len(words) < 4 || words[2] != "under" {
		return c, fmt.Errorf("such as: remove 3 under 5.1 via 1")
	}
	m, err := g.member(words[1])
	if err != nil {
		return c, err
	}
	if c.Fence, err = parseFence(words[3]); err != nil {
		return c, err
	}
	c.ConfIndex = confIndex
	if at := slices.Index(words, "on"); at > 0 {
		if _, err := fmt.Sscan(words[at+1], &c.ConfIndex); err != nil {
			return c, err
		}
	}
	c.Changes = []raftmsg.ConfChangeSingle{{Type: kind, NodeID: uint64(m.kept.Peer)}}
	return c, nil
}

func parseFence(word string) (f command.Fence, err error) {
	_, err = fmt.Sscanf(word, "%d.%d", &f.Term, &f.Number)
	return f, err
}

// tellOrders prints a member's fence, and the replica IDs that have left its group.
func (g *Group) tellOrders(m *member) error {
	if err := g.run(); err != nil {
		return err
	}
	conf := m.replica.Configuration()
	text := fmt.Sprintf("%d: configuration %d, fence %v", m.number, conf.Index, conf.Fence)
	for _, name := range conf.Departed {
		text += fmt.Sprintf(", %v has left", name)
	}
	g.say("%s", text)
	return nil
}
