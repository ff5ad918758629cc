package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

func txnOfTinyPuts(n int) *kvpb.Request {
	var keys []string
	for i := range n {
		keys = append(keys, fmt.Sprint(i))
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: puts(keys...)}}
}

func TestWaitingRequestsAreChargedForTheirParts(t *testing.T) {
	x := newTxnRig(t)
	probe := heaptest.Start(x.inFlight.Load)
	for range 16 {
		x.submit(txnOfTinyPuts(command.MaxBatch))
	}
	probe.Sample("while the requests wait for a worker")
	probe.Check(t, 0)
	x.settle()
	if held := x.inFlight.Load(); held != 0 {
		t.Errorf("%d bytes remain charged", held)
	}
}

func TestItsPartsNeverMakeARequestTooHeavyForItsStore(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.MaxInFlightBytes, c.MaxShardBytes = 256<<10, 64<<10 })
	x.must(txnOfTinyPuts(command.MaxBatch))
}
