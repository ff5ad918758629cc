package store

import (
	"encoding/binary"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// FuzzRequests prepares requests that no router checked: each is refused, or is
// a command that every replica reads as it was meant.
func FuzzRequests(f *testing.F) {
	for _, r := range []*kvpb.Request{
		putCall("k", "v"), getCall("k"),
		{Call: &kvpb.Request_Increment{Increment: &kvpb.IncrementRequest{Key: []byte("k"), Delta: -1 << 63}}},
		{Call: &kvpb.Request_SetRange{SetRange: &kvpb.SetRangeRequest{Key: []byte("k"), Offset: 1<<64 - 1}}},
		{Call: &kvpb.Request_Expire{Expire: &kvpb.ExpireRequest{Key: []byte("k"), When: -1, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}}}},
		{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Limit: 9}}},
		{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Atomic: true, Writes: []*kvpb.Write{{}}}}},
	} {
		whole, err := r.MarshalVT()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(whole)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := &Request{Call: &kvpb.Request{}}
		if r.Call.UnmarshalVT(data) != nil || r.prepare() != nil || r.isRead() {
			return
		}
		c := &r.proposal.Command
		entry := c.AppendTo(command.AppendHeader(nil, command.Header{Proposer: 1, First: 1, Count: 1}))
		_, decoder, err := command.Decode(entry)
		var read command.Command
		if err != nil || !decoder.Next(&read) {
			t.Fatalf("%v cannot be read: %v, %v", c, err, decoder.Err())
		}
		again := read.AppendTo(command.AppendHeader(nil, command.Header{Proposer: 1, First: 1, Count: 1}))
		if !reflect.DeepEqual(again, entry) {
			t.Fatalf("%+v is read as %+v", c, read)
		}
	})
}

// FuzzLocal opens a local space with a damaged record in it: it is refused, or
// read as something that a store can go on with.
func FuzzLocal(f *testing.F) {
	marshal := func(m proto.Message) []byte {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		return b
	}
	f.Add("identity", []byte{}, marshal(&localpb.Identity{Format: localspace.Format, Store: 3}))
	f.Add("boot", []byte{}, marshal(&localpb.Boot{Format: localspace.Format, Boot: 1 << 40}))
	f.Add("replica/", binary.BigEndian.AppendUint64(nil, 7), marshal(&localpb.Replica{Format: localspace.Format, Peer: 9, Shard: &metapb.Shard{Id: 7}}))
	f.Add("replica/", make([]byte, 8), marshal(&localpb.Replica{Format: localspace.Format}))
	f.Add("tail/", binary.BigEndian.AppendUint64(nil, 7),
		marshal(&localpb.Tail{Format: localspace.Format, Peer: 9, Commit: 5, Entries: []*localpb.Entry{{Term: 3, Type: 99}}}))
	f.Add("segments", []byte{}, []byte{1, 2, 3})
	f.Fuzz(func(t *testing.T, prefix string, number, value []byte) {
		e := mem.New(mem.Options{})
		b := e.NewBatch()
		b.Put(engine.Local, append([]byte(prefix), number...), value)
		if err := e.Commit(b, true); err != nil {
			t.Fatal(err)
		}
		b.Release()
		l, err := localspace.Open(e, localspace.Start{OSBoot: "boot", Random: func() uint64 { return 4 }})
		if err != nil {
			return
		}
		defer l.Close()
		_, _ = l.Manifest()
		rows, err := l.Replicas()
		if err != nil {
			return
		}
		tails, err := l.Tails()
		if err != nil {
			return
		}
		for _, row := range rows {
			if row.GetShard() == nil {
				t.Fatalf("a replica of no shard: %v", row)
			}
		}
		row := &localpb.Replica{Peer: 9, Shard: &metapb.Shard{Id: 7}}
		for _, tail := range tails {
			at := raftlog.Position{Index: tail.AppliedIndex, Term: tail.AppliedTerm}
			kept, err := logFromTail(row, tail, fsm.State{Applied: at})
			if err != nil {
				continue
			}
			_, _ = raftlog.Restore(kept, at, raftmsg.ConfState{}, 0)
			if kept.Peer != ident.PeerID(row.Peer) {
				t.Fatalf("the tail of %v is taken for that of %v", tail, row)
			}
		}
	})
}
