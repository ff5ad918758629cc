package fsm_test

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
)

// These scenes have the commands that keep one tenant's long work from holding up the others.

// playScopedFreeze lets one key expire beside a frozen one.
func (r *recorder) playScopedFreeze() {
	r.send(expiring(put("frozen", "1"), command.For, 5), expiring(put("thawed", "1"), command.For, 5))
	scope := command.NewFreezeScope("ann", []keyspace.Range{keyspace.WithPrefix([]byte("frozen"))})
	r.propose(command.Command{Kind: command.SetFreeze, Key: []byte("frozen"), Number: int64(command.BeginScopedFreeze), FreezeID: 10, Value: []byte(scope)})
	r.pass(10)
	r.send(write(command.Append, "thawed", 0, "anew"), write(command.Append, "frozen", 0, "overdue"))
	r.propose(command.Command{Kind: command.SetFreeze, Key: []byte("frozen"), Number: int64(command.EndFreeze), FreezeID: 10})
}

// playDividedDeletion deletes more keys than one step does. An empty Txn takes the next step.
func (r *recorder) playDividedDeletion() {
	head := etcd.Prefix(keyspace.EtcdPrefix("divided")).Head()
	send := func(c etcd.Command) { r.send(command.Command{Kind: command.Etcd, Key: head, Value: c.Encode()}) }
	transact := func(ops ...etcd.Op) { send(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: ops}}) }
	send(etcd.Command{Kind: etcd.Create})
	for batch := range 6 {
		puts := make([]etcd.Op, 100)
		for i := range puts {
			puts[i] = etcd.Op{Kind: etcd.Put, Span: etcd.Span{Key: fmt.Append(nil, "k", batch, "/", i)}}
		}
		transact(puts...)
	}
	transact(etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("k"), End: []byte("l")}})
	for range 3 {
		transact()
	}
}

func (r *recorder) playStringDraft() {
	edit := func(code collection.Code, at int64) command.Command {
		return op("drafted string", code, 0, []int64{at}, filler(collection.MinDraftBytes))
	}
	r.sendDrafted(put("drafted string", filler(command.MaxValue+1)))
	r.sendDrafted(edit(collection.Append, command.MaxValue+1))
	r.sendDrafted(edit(collection.SetRange, command.MaxValue))
	r.sendDrafted(guarded(edit(collection.SetRange, command.MaxValue), command.Condition{Guard: command.IfAbsent}))
	r.sendDrafted(put("drafted string", filler(collection.MinDraftBytes)))
	r.sendDrafted(edit(collection.SetRange, command.MaxValue))
}

func (r *recorder) sendDrafted(c command.Command) {
	before, after := c.AroundValue()
	pieces := []command.Piece{{Data: append(command.BeginPieced(true), before...)}}
	for data := range slices.Chunk(c.Value, command.MaxEntryBytes/2) {
		pieces = append(pieces, command.Piece{Draft: c.DraftForm(), Data: data})
	}
	id := r.nextID()
	for number, piece := range append(pieces, command.Piece{Last: true, Data: after}) {
		piece.ID, piece.Number = id, number
		r.send(piece.Command(c.Key))
	}
}
