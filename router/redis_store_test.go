package router

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestATransactionBeyondTheOrdinaryLimitsIsWide(t *testing.T) {
	for _, test := range []struct {
		keys, valueBytes int
		wide             bool
		want             kvpb.Reason
	}{
		{keys: command.MaxTxnKeys},
		{keys: command.MaxTxnKeys + 1, wide: true},
		{keys: 3, valueBytes: command.MaxValue, wide: true},
		{keys: 3, valueBytes: command.MaxValue + 1, wide: true, want: kvpb.Reason_REASON_TOO_LARGE},
		{keys: 23, valueBytes: command.MaxValue, wide: true, want: kvpb.Reason_REASON_TOO_LARGE},
	} {
		txn, value := &kvpb.TxnRequest{}, make([]byte, test.valueBytes)
		for i := range test.keys {
			put := write.Write{Op: command.Put, Key: fmt.Append(nil, i), Value: value}
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(put.Request()))
		}
		var o transact.Options
		if d := checkLarge(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, &o); d.GetReason() != test.want || o.Wide != test.wide {
			t.Errorf("%+v: wide is %t, %v", test, o.Wide, d)
		}
	}
}
