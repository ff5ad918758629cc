package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

func TestWidePartsHaveAMemoryBoundOfTheirOwn(t *testing.T) {
	x := newTxnRig(t)
	x.config.MaxInFlightBytes = 1 << 20
	prepareWide := func(number uint16, bytes int) *kvpb.Request {
		a, txn := x.attempt(number), puts(fmt.Sprint("wide", number))
		id := command.TxnID(a.Id).AsWide()
		a.Id, txn.ThenOps[0].GetWrite().GetPut().Value = id[:], make([]byte, bytes)
		call := prepareCall(a, write.AsWidePart(txn))
		call.Session.Sequence = uint64(number)
		return call
	}
	for number := range uint16(3) {
		x.must(prepareWide(1+number, 900<<10))
	}
	x.wantRefusal(x.send(prepareWide(4, 1)), reasonBusy, "open transactions take")
	x.prepare(5, "k")

	// A further part of an attempt that exceeds the bound alone would never fit.
	x.config.MaxInFlightBytes = 400 << 10
	x.wantRefusal(x.send(prepareWide(1, 1)), kvpb.Reason_REASON_TOO_LARGE, "--memory")

	for number := range uint16(3) {
		x.must(finishCall(prepareWide(1+number, 0).GetTxnPrepare().Attempt, false))
	}
	if bytes := x.wideBytes.Load(); bytes != 0 {
		t.Errorf("no wide parts take %d bytes", bytes)
	}
}

func TestTheEmptyRangeOfAWidePartBelongsToAnyShard(t *testing.T) {
	x, hash := newTxnRig(t), uint32(partition.Of([]byte("k")))
	x.handle().row.Range = &metapb.HashRange{First: hash, Last: hash}
	x.must(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: write.AsWidePart(puts("k"))}}})
}
