package shardtest

import (
	"encoding/binary"
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
)

// This file has the test commands that print the group's state. Each of them first runs the group until it is idle.

func (g *Group) status(m *member) error {
	if err := g.run(); err != nil {
		return err
	}
	if m.replica == nil {
		g.say("%d: down", m.number)
		return nil
	}
	g.tellStatus(m)
	return nil
}

func (g *Group) tellStatus(m *member) {
	s := m.replica.Status()
	role := "has no leader"
	switch {
	case s.Removed:
		role = "has left"
	case m.replica.Leads():
		role = "leads"
	case s.Leader != 0:
		role = fmt.Sprintf("follows %d", s.Leader.Store())
	}
	text := fmt.Sprintf("%d: %s in term %d, commit %d, applied %d, log (%d, %d]",
		m.number, role, s.Term, s.Commit, s.Applied, m.replica.LogBase(), m.kept.Last().Index)
	for _, p := range s.NeedsSnapshot {
		text += fmt.Sprintf(", %d needs a snapshot", p.Store())
	}
	g.say("%s", text)
}

// tellMembers prints the configuration that a member has applied.
func (g *Group) tellMembers(m *member) error {
	if err := g.run(); err != nil {
		return err
	}
	conf := m.replica.Configuration()
	text := fmt.Sprintf("%d:", m.number)
	for _, id := range conf.Members() {
		text += " " + id.String()
	}
	if conf.Joint() {
		text += ", joint"
	}
	g.say("%s", text)
	return nil
}

// log prints what the member's segments hold.
func (g *Group) log(m *member) error {
	if err := g.run(); err != nil {
		return err
	}
	for i := range m.kept.Entries {
		e := m.kept.Entries[i]
		g.say("%d/%d %s", e.GetTerm(), e.GetIndex(), meaning(e))
	}
	return nil
}

func meaning(e *raftpb.Entry) string {
	switch {
	case e.GetType() != raftpb.EntryNormal:
		return "the members change"
	case len(e.Data) == 0:
		return "a leader begins"
	}
	h, d, err := command.Decode(e.Data)
	if err != nil {
		return err.Error()
	}
	if h.Count == 0 {
		return "its name"
	}
	var text []string
	var c command.Command
	for d.Next(&c) {
		switch c.Kind {
		case command.Put:
			text = append(text, fmt.Sprintf("put %s=%s", c.Key, c.Value))
		case command.Delete:
			text = append(text, fmt.Sprintf("delete %s", c.Key))
		case command.Increment:
			text = append(text, fmt.Sprintf("increment %s by %d", c.Key, c.Number))
		default: // the output shows only the kinds of write that a test can send
		}
	}
	return strings.Join(text, ", ")
}

// tellFlight lists the messages on their way.
func (g *Group) tellFlight() error {
	if err := g.run(); err != nil {
		return err
	}
	for _, s := range g.flight {
		text := fmt.Sprintf("%d->%d %s of term %d", storeOf(s.From), storeOf(s.To), strings.TrimPrefix(s.Type.String(), "Msg"), s.Term)
		if len(s.Entries) > 0 {
			text += fmt.Sprintf(", %d entries", len(s.Entries))
		}
		if len(s.Context) > 0 && (s.Type == raftpb.MsgHeartbeat || s.Type == raftpb.MsgHeartbeatResp) {
			text += fmt.Sprintf(", round %d", binary.LittleEndian.Uint64(s.Context))
		}
		g.say("%s", text)
	}
	return nil
}
