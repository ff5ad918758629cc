package collection

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func newKeyOfUsualNodes(t *testing.T) *modelKey {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	return k
}

// effort is what the last op has read and written.
func (k *modelKey) effort() int {
	sum := k.last.Work + len(k.last.Body)
	for _, n := range k.last.Written {
		sum += len(n.Data)
	}
	return sum
}

func TestACommandBesideALargeNameNeitherReadsNorWritesIt(t *testing.T) {
	large, small := argsOf(strings.Repeat("x", MaxName), "v"), argsOf("x", "v")
	for _, ops := range [][]Op{
		{
			{Code: ZAdd, Ints: scoresFrom(0, 0), Args: large},
			{Code: ZAdd, Ints: scoresFrom(0, 0), Args: small},
			{Code: ZRank, Args: small},
			{Code: ZCount, Flags: ZByLex, Args: argsOf("[a", "[z")},
			{Code: ZPopMin},
			{Code: ZRem, Args: small},
		},
		{{Code: SAdd, Args: large}, {Code: SAdd, Args: small}, {Code: SRem, Args: small}, {Code: Size, Ints: []int64{0}}},
		{{Code: HSet, Args: large}, {Code: HSet, Args: small}, {Code: HExpire, Ints: []int64{5}, Args: small}, {Code: HVals}, {Code: HDel, Args: small}},
	} {
		k := newKeyOfUsualNodes(t)
		k.run(ops[0])
		if k.stored.Type == Hash {
			k.expectPlain(Op{Code: HExpire, Ints: []int64{10}, Args: large[:1]}, "[1]")
		}
		for _, op := range ops[1:] {
			if k.run(op); k.last.Refused != 0 || k.effort() > 8<<10 {
				t.Errorf("%s takes %d bytes, and replies %.80q", op.Code, k.effort(), k.last.Reply)
			}
		}
		k.check()
		if size, err := HeadBytes(k.stored.Body); size < MaxName || int64(size) != k.run(Op{Code: Size, Ints: []int64{0}}).Items[0].Int {
			t.Errorf("the %s is counted with %d bytes: %v", k.stored.Type, size, err)
		}
	}
}

func TestLongMembersKeepTheirOrderBesideThoseOfAnOlderLevel(t *testing.T) {
	const n = 100
	for _, older := range []int{0, n / 2} {
		k, members := newKeyOfUsualNodes(t), make([]string, n)
		for i := range n {
			k.stored.Level = past.Large
			if i < older {
				k.stored.Level--
			}
			rank := i * 37 % n
			members[rank] = fmt.Sprintf("%0*d", MaxShortName, rank)
			k.expectPlain(Op{Code: ZAdd, Ints: []int64{0}, Args: argsOf(members[rank])}, "1")
			if apart := slices.ContainsFunc(k.last.Written, func(n tree.Node) bool { return tree.IsValue(n.Number) }); apart == (i < older) {
				t.Fatalf("at level %d, the member has a node of its own: %v", k.stored.Level, apart)
			}
		}
		k.check()
		for number, data := range k.nodes {
			if older == 0 && !tree.IsValue(number) && len(data) > 2*treeLimits.NodeBytes {
				t.Errorf("node %d has %d bytes", number, len(data))
			}
		}
		for rank, member := range members {
			k.expectPlain(Op{Code: ZRank, Args: argsOf(member)}, "%d", rank)
			k.expectPlain(Op{Code: ZCount, Flags: ZByLex, Args: argsOf("("+member, "+")}, "%d", n-1-rank)
		}
		for rank, member := range members {
			if string(k.run(Op{Code: ZPopMin}).Items[0].Bytes) != member {
				t.Fatalf("pop %d returns another member", rank)
			}
		}
		k.check()
	}
}

func TestTheLargestFieldCanBeDumpedLoadedAndReaped(t *testing.T) {
	k, name := newKeyOfUsualNodes(t), strings.Repeat("f", MaxName)
	value := name[:MaxField-MaxName]
	if k.run(Op{Code: HSet, Args: argsOf(name, value+"1")}); k.last.Refused != TooLarge {
		t.Errorf("a larger field gets the reply %q", k.last.Reply)
	}
	k.expectPlain(Op{Code: HSet, Args: argsOf(name, value, "stays", "1")}, "2")
	k.expectPlain(Op{Code: HExpire, Ints: []int64{10}, Args: argsOf(name)}, "[1]")
	k.reload()
	k.stored.Now += 10
	k.expectPlain(Op{Code: HReap}, "0")
	k.expectPlain(Op{Code: HKeys}, `["stays"]`)
	k.check()
}
