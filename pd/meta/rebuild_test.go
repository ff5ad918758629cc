package meta

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// dyingKV fails all transactions after some.
type dyingKV struct {
	clientv3.KV
	left int
}

func (d *dyingKV) Txn(ctx context.Context) clientv3.Txn {
	d.left--
	if d.left < 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		cancel()
	}
	return d.KV.Txn(ctx)
}

func recordSetOf(t *testing.T, term *Term) *RecordSet {
	t.Helper()
	s, err := term.RecordSet(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestARebuildIsWholeOrAbsentAfterACrashAtAnyWrite(t *testing.T) {
	image := Image{termBaseKey: []byte("1000000")}
	for i := range chunk + 1 {
		image[directoryKey(fmt.Sprint(i))] = []byte("1")
	}
	for writes, finished := 0, false; !finished && !t.Failed(); writes++ {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			etcd := member.Client(t)
			term := newTerm(t, etcd, "a")
			admit(t, term, request("former", 1, 1))
			want := Image(recordSetOf(t, term).Since(0).Records)

			etcd.KV = &dyingKV{etcd.KV, writes}
			staged := term.Stage(t.Context(), image) == nil
			if staged {
				want = image
				finished = term.Prepare(t.Context()) == nil
			}

			next := newTerm(t, member.Client(t), "a")
			if err := next.Prepare(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := recordSetOf(t, next).Since(0).Records; !maps.EqualFunc(got, want, bytes.Equal) || staged != (next.Number() > 1000000) {
				t.Errorf("staged %v: term %d has %d records, want %d", staged, next.Number(), len(got), len(want))
			}
		})
	}
}

func TestARecordSetHasEveryWriteOfItsTermAndNoLaterOne(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	admit(t, term, request("x", 1, 1))
	before := recordSetOf(t, term).Version()
	admit(t, term, request("x", 2, 2))
	if got := recordSetOf(t, term).Since(before).Records; len(got) != 1 || got[storeKey(1)] == nil {
		t.Errorf("the update has %q", got)
	}
	admit(t, term, request("x", 3, 3))
	newTerm(t, member.Client(t), "a")
	if _, err := term.RecordSet(t.Context()); !errors.Is(err, ErrDeposed) {
		t.Errorf("a deposed term reads a snapshot: %v", err)
	}
}

func TestVerificationsDoNotChangeTheStoresCopies(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	write := func(record *pdpb.VerifyRecord) {
		if err := term.WriteVerifications(t.Context(), map[ident.ShardID]*pdpb.VerifyRecord{1: record}); err != nil {
			t.Fatal(err)
		}
	}
	admit(t, term, request("x", 1, 1))
	write(&pdpb.VerifyRecord{GoodMs: 1})
	copied := recordSetOf(t, term)
	write(nil)
	if recordSetOf(t, term) != copied {
		t.Error("a verification makes the driver read all records again")
	}
	if first := recordSetOf(t, newTerm(t, member.Client(t), "a")).Version(); first != copied.Version() {
		t.Errorf("the next term begins at version %d, and the stores have %d", first, copied.Version())
	}
}
