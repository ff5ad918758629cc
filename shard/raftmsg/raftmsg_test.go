package raftmsg

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

var joint = ConfState{Voters: []uint64{1, 1 << 40}, Learners: []uint64{3}, VotersOutgoing: []uint64{1, 4}, LearnersNext: []uint64{4}, AutoLeave: true}

// The generated code of etcd-raft 3.6.0 wrote all bytes in this file. Stores have them on disk, so they never change.
var goldenMessages = map[string]Message{
	"0800100018002000280030004000500058006800": {},
	"08031002188080808080202007280630ab023a0c0800100718ac0222037075743a070800100718ad023a090802100718ae02220040aa02500058006800": {
		Type: raftpb.MsgApp, To: 2, From: 1 << 40, Term: 7, LogTerm: 6, Index: 299, Commit: 298,
		Entries: Entries{
			{Term: 7, Index: 300, Data: []byte("put")}, {Term: 7, Index: 301}, {Term: 7, Index: 302, Type: raftpb.EntryConfChangeV2, Data: []byte{}},
		}.Raft(),
	},
	"0804100118022007280030ac024000500158800168ffffffffffffffffff01": {
		Type: raftpb.MsgAppResp, To: 1, From: 2, Term: 7, Index: 300, Reject: true, RejectHint: 128, Vote: 1<<64 - 1,
	},
	"0808100218012007280030004000500058006205726f756e646800":         {Type: raftpb.MsgHeartbeat, To: 2, From: 1, Term: 7, Context: []byte("round")},
	"0800100018002000280030003a090800100118022201614000500058006800": {Entries: Entries{{Term: 1, Index: 2, Data: []byte("a")}}.Raft()},
	"08071002180120072800300040004a1c121a0a130801088080808080201003180118042004280110ac021806500058006800": {
		Type: raftpb.MsgSnap, To: 2, From: 1, Term: 7, Snapshot: &Snapshot{Metadata: SnapshotMetadata{ConfState: joint, Index: 300, Term: 6}},
	},
	"08071000180020002800300040004a0a12080a02280010001800500058006800": {Type: raftpb.MsgSnap, Snapshot: &Snapshot{}},
}

func TestMessagesKeepTheirBytes(t *testing.T) {
	for golden, m := range goldenMessages {
		checkGolden(t, golden, &m, m.Raft())
		if m.Size() != len(golden)/2 {
			t.Errorf("%s has the size %d", golden, m.Size())
		}
	}
}

func TestMembershipsKeepTheirBytes(t *testing.T) {
	for golden, c := range map[string]ConfState{"08010880808080802010031801180420042801": joint, "0801080208032800": {Voters: []uint64{1, 2, 3}}} {
		checkGolden(t, golden, &c, c.Raft())
		if back := ConfStateOf(c.Raft()); !reflect.DeepEqual(back, c) {
			t.Errorf("%v came back as %v", c, back)
		}
	}
}

func TestMembershipChangesKeepTheirBytes(t *testing.T) {
	swap := ConfChangeV2{
		Transition: raftpb.ConfChangeTransitionJointImplicit, Context: []byte("plan"),
		Changes: []ConfChangeSingle{{Type: raftpb.ConfChangeAddNode, NodeID: 1 << 40}, {Type: raftpb.ConfChangeRemoveNode, NodeID: 2}},
	}
	for golden, c := range map[string]ConfChangeV2{"0800": {}, "080112090800108080808080201204080110021a04706c616e": swap} {
		checkGolden(t, golden, &c, c.Raft())
	}
}

type codec[T any] interface {
	*T
	Marshal() []byte
	Unmarshal(from []byte) error
}

// checkGolden checks that both value and its form for etcd-raft encode as golden, and that golden decodes as value.
func checkGolden[T any, P codec[T]](t *testing.T, golden string, value P, converted proto.Message) {
	t.Helper()
	want, err := hex.DecodeString(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got := value.Marshal(); !bytes.Equal(got, want) {
		t.Errorf("%v is written as %x, want %s", value, got, golden)
	}
	if got, err := proto.Marshal(converted); err != nil || !bytes.Equal(got, want) {
		t.Errorf("etcd-raft writes %v as %x (%v), want %s", value, got, err, golden)
	}
	read, buffer := P(new(T)), bytes.Clone(want)
	err = read.Unmarshal(buffer)
	clear(buffer)
	if err != nil || !bytes.Equal(read.Marshal(), want) {
		t.Errorf("%s is read as %v: %v", golden, read, err)
	}
}

// etcd-raft leaves many numbers unset, such as the type of a normal entry.
func TestUnsetNumbersAreWritten(t *testing.T) {
	m := MessageOf(&raftpb.Message{Entries: []*raftpb.Entry{{Term: new(uint64(1)), Index: new(uint64(2)), Data: []byte("a")}}})
	if got := hex.EncodeToString(m.Marshal()); got != "0800100018002000280030003a090800100118022201614000500058006800" {
		t.Errorf("the message is written as %s", got)
	}
}

// A field that an upgrade adds to etcd-raft would be lost between replicas, unless this package learns it.
func TestEveryFieldOfTheLibraryIsKnown(t *testing.T) {
	for m, known := range map[proto.Message]int{
		&raftpb.Message{}: 14, &raftpb.Entry{}: 4, &raftpb.Snapshot{}: 2, &raftpb.SnapshotMetadata{}: 3,
		&raftpb.HardState{}: 3, &raftpb.ConfState{}: 5, &raftpb.ConfChangeV2{}: 3, &raftpb.ConfChangeSingle{}: 2,
	} {
		if n := m.ProtoReflect().Descriptor().Fields().Len(); n != known {
			t.Errorf("%T has %d fields, want %d", m, n, known)
		}
	}
}

func TestEntryOverheadIsTheMemoryOfAnEntry(t *testing.T) {
	if size := reflect.TypeFor[cell]().Size() + reflect.TypeFor[*cell]().Size(); size != EntryOverhead {
		t.Errorf("an entry takes %d bytes", size)
	}
}

func TestEntriesAreDecodedIntoOneBlock(t *testing.T) {
	data := (&Message{Entries: make(Entries, 100).Raft()}).Marshal()
	var m Message
	allocations := testing.AllocsPerRun(10, func() {
		if err := m.Unmarshal(data); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 2 || len(m.Entries) != 100 {
		t.Errorf("%d entries take %v allocations", len(m.Entries), allocations)
	}
}

func TestMalformedMessagesAreRefused(t *testing.T) {
	for name, data := range map[string]string{
		"a cut number":          "\x10\x80",
		"a cut entry":           "\x3a\x05\x08",
		"a malformed entry":     "\x3a\x01\x08",
		"a number for an entry": "\x38\x01",
		"bytes for a number":    "\x12\x00",
		"field number 0":        "\x00\x00",
		"a nested message":      "\x72\x00",
		"a cut list of voters":  "\x4a\x07\x12\x05\x0a\x03\x0a\x01\x80",
	} {
		if new(Message).Unmarshal([]byte(data)) == nil {
			t.Errorf("%s passes", name)
		}
	}
}

// Whatever Unmarshal accepts, the generated code accepts too, and both read the same message.
func FuzzMessage(f *testing.F) {
	for _, m := range goldenMessages {
		f.Add(m.Marshal())
	}
	f.Add([]byte("\x78\x01\x10\x02"))                         // an unknown field
	f.Add([]byte("\x4a\x08\x12\x06\x0a\x04\x0a\x02\x01\x02")) // packed voters
	f.Fuzz(func(t *testing.T, data []byte) {
		var ours Message
		if ours.Unmarshal(data) != nil {
			return
		}
		var theirs raftpb.Message
		if err := proto.Unmarshal(data, &theirs); err != nil {
			t.Fatalf("the generated code refuses it: %v", err)
		}
		if got, want := ours.Marshal(), new(MessageOf(&theirs)).Marshal(); !bytes.Equal(got, want) || len(got) != ours.Size() {
			t.Fatalf("it is read as %x of size %d, want %x", got, ours.Size(), want)
		}
	})
}
