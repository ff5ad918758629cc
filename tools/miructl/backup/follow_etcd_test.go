package backup

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
)

func TestOnlyTheEtcdsOfAShardThatWasRolledBackJumpAndOnlyOnce(t *testing.T) {
	x, ctx, policy := newFollowed(t), t.Context(), &pdpb.AccessPolicy{}
	revision := func(r *kvpb.SetEtcdRequest) int64 {
		got, err := x.SetEtcd(ctx, r)
		if err != nil {
			t.Fatal(err)
		}
		return got.Revision
	}
	for i := range 9 {
		policy.Namespaces = append(policy.Namespaces, &pdpb.Namespace{Name: fmt.Sprint("tenant", i), Id: uint64(i + 1), Etcd: true})
	}
	listed, _ := accessfile.Encode(policy)
	created := policy.Namespaces[1:] // The first refuses, because it has no head.
	p := x.backupProcess(FollowOptions{Attach: func(context.Context) Attachments { return Attachments{NamespacesAttachment: listed} }})
	x.step(p)
	for _, n := range created {
		revision(&kvpb.SetEtcdRequest{Namespace: n.Name, Create: true})
	}
	rolledBack := partition.Of(headOfEtcd("tenant0"))
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		hashes := r.GetPinPage().GetChangedAfter().GetRange()
		refused := hashes != nil && hashes.First <= uint32(rolledBack) && uint32(rolledBack) <= hashes.Last
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the shard has been rolled back")), refused
	})

	location := p.to
	p.options.Warn = func(string) { p.to = unlistable{location} }
	if err := p.step(ctx); err == nil {
		t.Fatal("the new chain has not failed")
	}
	first, jumps := map[string]int64{}, 0
	for _, n := range created {
		first[n.Name] = revision(&kvpb.SetEtcdRequest{Namespace: n.Name})
	}
	p.to, p.options.Warn = location, func(string) {}
	if d := x.step(p); d.BrokenBy == "" {
		t.Fatal("the chain goes on")
	}
	for _, n := range created {
		want := x.Stores.ShardOf(string(headOfEtcd(n.Name))) == x.Stores.ShardOf(string(headOfEtcd("tenant0")))
		if got := revision(&kvpb.SetEtcdRequest{Namespace: n.Name}); (got > 1) != want || got != first[n.Name] {
			t.Errorf("%s has revision %d, and then %d; its shard was rolled back: %t", n.Name, first[n.Name], got, want)
		}
		if want {
			jumps++
		}
	}
	if jumps == 0 || jumps == len(created) {
		t.Errorf("%d etcds are in that shard", jumps)
	}
}

// unlistable is a location that has become unreachable.
type unlistable struct{ Location }

func (unlistable) List(context.Context, func(string) bool) (map[string]int64, error) {
	return nil, errors.New("planted")
}
