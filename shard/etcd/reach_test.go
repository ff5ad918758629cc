package etcd

import (
	"slices"
	"testing"
)

func TestReachOfFindsRangesBehindAnyOtherOperation(t *testing.T) {
	key, all := Span{Key: []byte("k")}, Span{Key: []byte("a"), End: []byte("z")}
	points := []Op{{Kind: Put, Span: key, Value: []byte("v"), Lease: 7, LeaseFirst: true}, {Kind: Get, Revision: 300}, {Kind: Delete, Span: key}}
	checks := []Compare{{Span: key, Target: TargetMod, Number: 300}, {Span: key, Target: TargetValue, Value: []byte("v")}}
	after := func(last Op) Command {
		return Command{Kind: Transact, Txn: Txn{If: checks, Then: points, Else: append(slices.Clone(points), last)}}
	}
	for name, c := range map[string]struct {
		command Command
		want    Reach
	}{
		"single keys":         {after(points[0]), NamedKeys},
		"a renewal":           {Command{Kind: Renew, Lease: 7}, NamedKeys},
		"a revocation":        {Command{Kind: Revoke, Lease: 7}, LeasedKeys},
		"a deletion":          {after(Op{Kind: Delete, Span: all}), DeletedRange},
		"a nested comparison": {after(Op{Kind: Nested, Txn: &Txn{If: []Compare{{Span: all}}}}), StoredValues},
		"many copies":         {after(Op{Kind: Nested, Txn: &Txn{Then: slices.Repeat([]Op{{Kind: Put, Span: key, IgnoreValue: true}}, manyValues)}}), StoredValues},
	} {
		encoded := c.command.Encode()
		var got Reach
		if allocations := testing.AllocsPerRun(1, func() { got, _ = ReachOf(encoded) }); got != c.want || allocations > 0 {
			t.Errorf("%s: reach %d with %v allocations, want %d", name, got, allocations, c.want)
		}
	}
	nested := after(Op{Kind: Nested, Txn: &Txn{Then: points}})
	if _, ops := ReachOf(nested.Encode()); ops != 10 {
		t.Errorf("%d operations, want 10", ops)
	}
}
