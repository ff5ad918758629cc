package shard

import (
	"bytes"
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

func countOf(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) }

func TestAContextThatWasNeverSentConfirmsNoRead(t *testing.T) {
	for name, context := range map[string][]byte{
		"short":               {1},
		"of etcd-raft 3.6":    append(countOf(replicaID(1, 1)), countOf(1)...),
		"a longer first one":  append(countOf(1), 0),
		"of a future round":   countOf(2),
		"the highest of them": countOf(1<<64 - 1),
	} {
		t.Run(name, func(t *testing.T) {
			x := newReading(t, nil)
			round := x.expectRound(x.b, x.c)
			x.confirmBy(context, x.b, x.c)
			if len(x.served) != 0 {
				t.Fatal("the read is served")
			}
			x.confirmBy(round, x.b)
			x.expectRound(x.b, x.c)
			x.confirmBy(round, x.c)
			if len(x.served) != 1 {
				t.Fatalf("%d reads are served, want only the confirmed one", len(x.served))
			}
		})
	}
}

func TestAResponseOfAnEarlierTermConfirmsNoRead(t *testing.T) {
	x := newReading(t, nil)
	round := x.expectRound(x.b, x.c)
	x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeatResp, From: uint64(x.b), Term: 5, Context: round})
	if len(x.served) != 0 {
		t.Fatal("the read is served")
	}
	x.confirmBy(round, x.b)
	if len(x.served) != 1 {
		t.Fatal("the same context confirms no read in its own term")
	}
}

// A leader that runs etcd-raft 3.6 sends 16 bytes, and recognizes its round only by all of them.
func TestAFollowerReturnsAnyReadContextUnchanged(t *testing.T) {
	x := newReading(t, nil)
	for _, context := range [][]byte{countOf(7), append(countOf(uint64(x.b)), countOf(1<<40+7)...)} {
		sent := x.hear(raftmsg.Message{Type: raftpb.MsgHeartbeat, From: uint64(x.b), Term: 7, Context: context})
		if len(sent) != 1 || sent[0].Type != raftpb.MsgHeartbeatResp || sent[0].Term != 7 || !bytes.Equal(sent[0].Context, context) {
			t.Errorf("a heartbeat with the context %x is answered by %v", context, sent)
		}
	}
}
