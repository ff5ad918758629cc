package store

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// appending is a message that brings a shard an entry of so many bytes.
func appending(id ident.ShardID, index uint64, bytes int) transport.Envelope {
	return transport.Envelope{Shard: id, Message: raftmsg.Message{
		Type: raftpb.MsgApp, Index: index, Entries: raftmsg.Entries{{Index: index + 1, Data: make([]byte, bytes)}}.Raft(),
	}}
}

// Shard 1 catches up from megabytes. Shard 2 gets what is written now, and does not
// wait for that.
func TestCatchUpDoesNotDelayOtherShards(t *testing.T) {
	const turnBytes, large, little, messages = 300_000, 90_000, 100, 20
	b := newInbox(turnBytes)
	for i := range uint64(messages) {
		b.deliver([]transport.Envelope{appending(1, i, large), appending(2, i, little)})
	}
	b.deliver([]transport.Envelope{appending(1, messages, little), {Shard: 1, Message: raftmsg.Message{Type: raftpb.MsgHeartbeat}}})
	var l lanes
	next, turns := map[ident.ShardID]uint64{}, 0
	for ; b.signaled(); turns++ {
		b.drain(&l)
		bytes, beats := 0, 0
		for _, m := range l.messages {
			if m.Message.Type == raftpb.MsgHeartbeat {
				beats++
				continue
			}
			if m.Message.Index != next[m.Shard] {
				t.Fatalf("turn %d: shard %v gets message %d, and not %d", turns, m.Shard, m.Message.Index, next[m.Shard])
			}
			next[m.Shard]++
			bytes += m.Message.Size()
		}
		if bytes > turnBytes+2*messages*little {
			t.Errorf("turn %d takes %d bytes", turns, bytes)
		}
		if turns == 0 && (beats != 1 || next[2] != messages) {
			t.Errorf("the first turn has %d heartbeats and %d messages of the shard that does not catch up", beats, next[2])
		}
	}
	if next[1] != messages+1 || turns < messages/3 || b.messageBytes != 0 {
		t.Errorf("after %d turns %d messages came, and %d bytes wait", turns, next[1], b.messageBytes)
	}
}

func TestMessageAboveTurnBytesIsDeliveredAlone(t *testing.T) {
	b := newInbox(1000)
	b.deliver([]transport.Envelope{appending(1, 0, 2000), appending(2, 0, 2000)})
	var l lanes
	for turn := range 2 {
		if b.drain(&l); len(l.messages) != 1 {
			t.Fatalf("turn %d has %d messages", turn, len(l.messages))
		}
	}
}

// signaled reports whether the inbox was notified since the last call.
func (b *inbox) signaled() bool { return runIfSignaled(b.signal, func() {}) }

func TestCommentListsEveryEvent(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	var source []byte
	for _, name := range files {
		if !strings.HasSuffix(name, "_test.go") {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			source = append(source, text...)
		}
	}
	list := regexp.MustCompile(`(?s)by sender:.*?type event `).Find(source)
	events := regexp.MustCompile(`(\w+)\) handle\(`).FindAllSubmatch(source, -1)
	if len(events) == 0 {
		t.Fatal("no event found")
	}
	for _, e := range events {
		if !regexp.MustCompile(` ` + string(e[1]) + `[,\n]`).Match(list) {
			t.Errorf("the comment of type event lacks %s", e[1])
		}
	}
}
