package fsmtest

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestTheCheckerFindsEachKindOfDamage(t *testing.T) {
	k := []byte("k")
	s := newScene(t)
	s.run("k", push(50, 200))
	head, hash := s.record(k), partition.Of(k)
	children, _ := collection.Children(head.Value)
	first, garbage := keys.NodeKey(hash, head.Collection, children[0]), keys.GarbageKey(1, hash, head.Collection)
	value, _, _ := s.view.Get(first[:])
	_, leaf, _ := keys.ParseNode(value)
	const emptyLeaf = "\x00\x00"

	for _, damage := range []struct {
		key, value []byte // no value deletes
		want       string
	}{
		{first[:], nil, "is missing"},
		{keys.AppendData(nil, k), nil, "no head or garbage leads"},
		{keys.HadNodes, nil, "does not say"},
		{first[:], keys.AppendNode(nil, head.Version+1, leaf), "has version"},
		{first[:], keys.AppendNode(nil, head.Version, []byte(emptyLeaf)), "corrupt"},
		{garbage[:], keys.AppendGarbage(nil, keys.GarbageList{Numbers: children[:1]}), "reachable twice"},
		{garbage[:], keys.AppendGarbage(nil, keys.GarbageList{Numbers: []uint64{1 << 20}}), "is missing"},
		{keys.AppendData(nil, []byte("{k}")), keys.AppendRecord(nil, *head), "not its own"},
	} {
		damaged := s.child(1, partition.Whole)
		b := damaged.engine.NewBatch()
		b.Delete(damaged.view.Space(), damage.key)
		if damage.value != nil {
			b.Put(damaged.view.Space(), damage.key, damage.value)
		}
		if err := damaged.engine.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		if err := damaged.Check(); err == nil || !strings.Contains(err.Error(), damage.want) {
			t.Errorf("%q: got %v, want %q", damage.key, err, damage.want)
		}
	}
}
