package transport

import (
	"bytes"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// outbound writes the frame of peer.proto at exactly the predicted size, and inbound reads it
// back.
func TestFramesMatchTheProtoEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sent := rapid.SliceOfN(anyEnvelope(), 0, 20).Draw(t, "envelopes")
		data := marshal(t, sent)

		contract := &peerpb.Frame{}
		if err := proto.Unmarshal(data, contract); err != nil {
			t.Fatal(err)
		}
		if len(contract.GetEnvelopes()) != len(sent) || contract.GetHello() != nil {
			t.Fatalf("%d envelopes became %v", len(sent), contract)
		}
		for i, e := range contract.GetEnvelopes() {
			message := sent[i].Message.Marshal()
			if e.GetShard() != uint64(sent[i].Shard) || e.GetGeneration() != sent[i].Generation || e.GetRoom() != sent[i].Room ||
				e.GetFrom() != uint64(sent[i].From) || e.GetTo() != uint64(sent[i].To) || !bytes.Equal(e.GetMessage(), message) ||
				e.GetJoin() != sent[i].Join || e.GetWant() != sent[i].Want || e.GetSleep() != sent[i].Quiesce ||
				len(e.GetDead()) != len(sent[i].Dead) || e.GetNonce() != sent[i].Nonce || e.GetClock() != sent[i].Clock ||
				e.GetAgreedTime() != sent[i].AgreedTime || e.GetStamp() != sent[i].Stamp || e.GetEcho() != sent[i].Echo ||
				e.GetDisk() != sent[i].Disk || e.GetSyncTo() != sent[i].SyncTo || e.GetSyncedTo() != sent[i].SyncedTo ||
				e.GetSyncedSequence() != sent[i].Synced || e.GetChecksTerms() != sent[i].ChecksTerms || !proto.Equal(e.GetTermCheck(), sent[i].TermCheck) {
				t.Fatalf("envelope %d %v became %v", i, sent[i], e)
			}
		}

		var got inbound
		for range 2 { // into fresh and into used memory
			if err := got.UnmarshalVT(data); err != nil {
				t.Fatal(err)
			}
			if fmt.Sprint(got.envelopes) != fmt.Sprint(sent) {
				t.Fatalf("sent %v\ngot  %v", sent, got.envelopes)
			}
		}
	})
}

// The buffer returns to a pool after decoding.
func TestDecodedFramesDoNotAliasTheBuffer(t *testing.T) {
	data := marshal(t, []Envelope{appending(1, []byte("precious"))})
	var got inbound
	if err := got.UnmarshalVT(data); err != nil {
		t.Fatal(err)
	}
	clear(data)
	if e := got.envelopes[0].Message.Entries[0]; string(e.Data) != "precious" {
		t.Fatalf("the entry changed to %q with the buffer", e.Data)
	}
}

func TestMalformedMessages(t *testing.T) {
	gap := appending(5, []byte("a"), []byte("b"))
	*gap.Message.Entries[1].Index = 8
	early := appending(5, []byte("a"))
	*early.Message.Entries[0].Index = 4
	for name, e := range map[string]Envelope{"a gap": gap, "an early entry": early} {
		if err := new(inbound).UnmarshalVT(marshal(t, []Envelope{e})); err == nil {
			t.Errorf("%s passes", name)
		}
	}
}

// A frame of nothing but nested messages is refused before it is descended.
func TestDeepNestingIsRefused(t *testing.T) {
	var deep []byte
	for len(deep) < 64<<10 {
		deep = protowire.AppendBytes(protowire.AppendTag(nil, 14, protowire.BytesType), deep)
	}
	frame, err := proto.Marshal(&peerpb.Frame{Envelopes: []*peerpb.Envelope{{Shard: 1, Message: deep}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := new(inbound).UnmarshalVT(frame); err == nil {
		t.Fatal("it passes")
	}
}

// Whatever arrives is read or refused, and what is read can be written again.
func FuzzFrame(f *testing.F) {
	f.Add(marshal(f, nil))
	f.Add(marshal(f, []Envelope{appending(9, []byte("a"), nil, []byte("ccc"))}))
	f.Add(marshal(f, []Envelope{{Shard: 1, From: 2, To: 3, Message: raftmsg.Message{Type: raftpb.MsgHeartbeat, Context: []byte("x")}}, {}}))
	f.Add([]byte{0x12, 0x02, 0x2a, 0x00})
	f.Add([]byte{0x0a, 0x00})
	f.Add([]byte("\x9d\x88\x99\xd500000")) // a field number beyond the greatest
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, again inbound
		if got.UnmarshalVT(data) != nil {
			return
		}
		if err := proto.Unmarshal(data, &peerpb.Frame{}); err != nil {
			t.Fatalf("it was read, but the contract says %v", err)
		}
		if err := again.UnmarshalVT(marshal(t, got.envelopes)); err != nil {
			t.Fatalf("what was read cannot be read again: %v", err)
		}
		if fmt.Sprint(got.envelopes) != fmt.Sprint(again.envelopes) {
			t.Fatalf("first  %v\nsecond %v", got.envelopes, again.envelopes)
		}
	})
}

func anyEnvelope() *rapid.Generator[Envelope] {
	number := rapid.OneOf(rapid.Uint64Range(0, 300), rapid.Uint64())
	data := rapid.SliceOfN(rapid.Byte(), 0, 300)
	return rapid.Custom(func(t *rapid.T) Envelope {
		e := Envelope{
			Shard:      ident.ShardID(number.Draw(t, "shard")),
			Generation: rapid.Uint32().Draw(t, "generation"),
			From:       ident.PeerID(number.Draw(t, "from")),
			To:         ident.PeerID(number.Draw(t, "to")),
			Join:       rapid.Bool().Draw(t, "join"), Want: rapid.Bool().Draw(t, "want"),
			Message: raftmsg.Message{
				Type: raftpb.MessageType(rapid.IntRange(0, 23).Draw(t, "type")),
				From: number.Draw(t, "sender"), To: number.Draw(t, "addressee"),
				Term: number.Draw(t, "term"), LogTerm: number.Draw(t, "log term"),
				Index: rapid.Uint64Range(0, 1<<60).Draw(t, "index"), Commit: number.Draw(t, "commit"),
				Reject: rapid.Bool().Draw(t, "reject"), RejectHint: number.Draw(t, "hint"),
			},
		}
		e.Join, e.Quiesce, e.Nonce = rapid.Bool().Draw(t, "join"), rapid.Bool().Draw(t, "sleep"), number.Draw(t, "nonce")
		e.Synced = number.Draw(t, "synced")
		e.Disk = peerpb.DiskState(rapid.Int32Range(0, 2).Draw(t, "disk"))
		e.AgreedTime = number.Draw(t, "agreed time")
		e.SyncTo, e.SyncedTo = number.Draw(t, "sync to"), number.Draw(t, "synced to")
		e.Stamp, e.Echo = number.Draw(t, "stamp"), number.Draw(t, "echo")
		e.Clock, e.ChecksTerms = number.Draw(t, "clock"), rapid.Bool().Draw(t, "checks terms")
		e.Room = peerpb.DiskRoom(rapid.Int32Range(0, 2).Draw(t, "room"))
		if n := rapid.IntRange(0, 3).Draw(t, "checked shards"); n > 0 {
			list := rapid.SliceOfN(number, n, n).Draw(t, "list")
			e.TermCheck = &peerpb.TermCheck{Round: 1, Shards: list, Generations: make([]uint32, n), Replicas: list, Terms: list, Denied: list}
		}
		for range rapid.IntRange(0, 2).Draw(t, "dead") {
			e.Dead = append(e.Dead, ident.StoreID(1+number.Draw(t, "dead store")/2))
		}
		for i := range rapid.IntRange(0, 3).Draw(t, "entries") {
			e.Message.Entries = append(e.Message.Entries, raftmsg.Entry{
				Term: number.Draw(t, "entry's term"), Index: e.Message.Index + 1 + uint64(i), Data: data.Draw(t, "data"),
			}.Raft())
		}
		return e
	})
}

func appending(after uint64, data ...[]byte) Envelope {
	e := Envelope{Shard: 17, Generation: 3, From: 1 << 42, To: 2 << 42, Message: raftmsg.Message{Type: raftpb.MsgApp, Term: 7, Index: after}}
	for i, d := range data {
		e.Message.Entries = append(e.Message.Entries, raftmsg.Entry{Term: 7, Index: after + 1 + uint64(i), Data: d}.Raft())
	}
	return e
}

// failer is a test, a benchmark, a fuzz target or a property.
type failer interface {
	Helper()
	Fatal(args ...any)
}

func marshal(t failer, envelopes []Envelope) []byte {
	t.Helper()
	var frame outbound
	for i := range envelopes {
		frame.envelopes = append(frame.envelopes, outgoing{envelopes[i], sizeOf(&envelopes[i])})
	}
	data := make([]byte, frame.SizeVT())
	n, err := frame.MarshalToSizedBufferVT(data)
	if err != nil {
		t.Fatal(err)
	}
	if n != len(data) {
		t.Fatal("wrote", n, "bytes of", len(data))
	}
	return data
}
