package router

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestOnlyATransactionWithinANamespaceOfOneShardMayBeWide(t *testing.T) {
	for _, test := range []struct {
		keys       string
		valueBytes int
		want       kvpb.Reason
	}{
		{"{__ns:shop__}0:%d", 1, kvpb.Reason_REASON_UNSPECIFIED},
		{"{__ns:shop__}0:%d", 512, kvpb.Reason_REASON_TOO_LARGE},
		{"{__ns:shop%d__}0:k", 1, kvpb.Reason_REASON_TOO_LARGE},
		{"{tag}%d", 1, kvpb.Reason_REASON_TOO_LARGE},
	} {
		txn, value := &kvpb.TxnRequest{}, make([]byte, test.valueBytes)
		for i := range command.MaxTxnKeys + 1 {
			put := write.Write{Op: command.Put, Key: fmt.Appendf(nil, test.keys, i), Value: value}
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(put.Request()))
		}
		if d := checkLarge(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}); d.GetReason() != test.want {
			t.Errorf("%+v: %v", test, d)
		}
	}
}
