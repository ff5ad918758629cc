package store

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

func TestAReadThatOutlastsItsTermOrItsReplicaShowsNothing(t *testing.T) {
	ends := map[string]func(*txnRig){
		"a later term":      func(x *txnRig) { x.handle().term.Add(1) },
		"a retired replica": func(x *txnRig) { x.workers[0].retire(x.handle(), x.shuttingDown(1)) },
	}
	reads := map[string]func() *kvpb.Request{
		"a value":      func() *kvpb.Request { return opCall("h", collection.HLen) },
		"a wrong type": func() *kvpb.Request { return getCall("h") },
	}
	for endName, end := range ends {
		for readName, read := range reads {
			t.Run(readName+" after "+endName, func(t *testing.T) {
				x := newTxnRig(t)
				x.must(fillCall("h", 3, "a"))
				p := x.submit(read())
				for x.driver.Work(0) {
				}
				end(x)
				x.driver.Read()
				x.wantRefusal(p, kvpb.Reason_REASON_NOT_LEADER, "during the read")
			})
		}
	}
}
