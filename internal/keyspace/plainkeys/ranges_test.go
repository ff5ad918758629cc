package plainkeys_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func comparing(t *testing.T, ranges ...string) *kvpb.Request {
	t.Helper()
	txn := &kvpb.TxnRequest{}
	for _, text := range ranges {
		r := &kvpb.RangeCondition{}
		if err := prototext.Unmarshal([]byte(strings.ReplaceAll(text, "P:", prefix)), r); err != nil {
			t.Fatal(err)
		}
		txn.Compare = append(txn.Compare, &kvpb.Compare{Range: r})
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

func TestAComparedRangeStaysInsideItsDatabase(t *testing.T) {
	root := plainkeys.New(keyspace.Keyspace{}, true)
	for _, c := range []struct {
		in    *plainkeys.Keyspace
		plain string
		full  []string
	}{
		{shop, `prefix:"a" records{key:"ab"}`, []string{`prefix:"P:a" records{key:"P:ab"}`}},
		{shop, ``, []string{`prefix:"P:"`}},
		{shop, `start:"a"`, []string{`start:"P:a" end:"{__ns:shop__}3;"`}},
		{shop, `end:"b"`, []string{`start:"P:" end:"P:b"`}},
		{root, `prefix:"a"`, []string{`prefix:"a"`}},
		{root, `prefix:"__db:"`, []string{`start:"\0" end:"\0"`}},
		{root, `start:"x" records{key:"~"} records{key:"y"} records{key:"a"}`, []string{
			`start:"x" end:"{__ns:" records{key:"y"} records{key:"a"}`, `start:"{__ns;" records{key:"~"}`,
		}},
	} {
		got := comparing(t, c.plain)
		if d := c.in.AddToRequest(got); d != nil || !proto.Equal(got, comparing(t, c.full...)) {
			t.Errorf("%s became %v, %v", c.plain, got, d)
		}
	}
	if root.AddToRequest(comparing(t, `records{key:"__db:1__:k"}`)) == nil {
		t.Error("a record of another database passes")
	}
}
