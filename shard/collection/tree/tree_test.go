package tree

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

var (
	small = Limits{NodeBytes: 64, RootLeafBytes: 128, InlineBytes: 24, Reads: 1 << 20, Work: 1 << 30}
	usual = Limits{NodeBytes: 1024, RootLeafBytes: 4096, InlineBytes: 256, Reads: 1 << 20, Work: 1 << 30}
)

type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// disk stores one tree, and reclaims its garbage at once.
type disk struct {
	t      failer
	limits Limits
	state  []byte
	nodes  map[uint64][]byte
	dead   map[uint64]bool
	reads  int
}

func newDisk(t failer, limits Limits) *disk {
	return &disk{t: t, limits: limits, nodes: map[uint64][]byte{}, dead: map[uint64]bool{}}
}

var errMissing = errors.New("missing node")

func (d *disk) Node(number uint64) ([]byte, error) {
	d.reads++
	if data, ok := d.nodes[number]; ok {
		return data, nil
	}
	return nil, errMissing
}

func (d *disk) try(operation func(*Tree)) (*Tree, error) {
	d.reads = 0
	t, err := Open(d.state, d, &d.limits)
	if err != nil {
		return nil, err
	}
	return t, Guard(func() error {
		operation(t)
		return nil
	})
}

func (d *disk) do(operation func(*Tree)) Changes {
	d.t.Helper()
	t, err := d.try(operation)
	if err != nil {
		d.t.Fatalf("%v", err)
	}
	defer t.Close()
	if !t.Changed() {
		return Changes{}
	}
	state, changes := t.Commit(nil)
	d.state = state
	for _, number := range changes.Freed {
		d.remove(number)
	}
	d.reclaim(changes.Garbage)
	for _, n := range changes.Written {
		if d.dead[n.Number] {
			d.t.Fatalf("node %d is written after its deletion", n.Number)
		}
		d.nodes[n.Number] = n.Data
	}
	return changes
}

func (d *disk) remove(number uint64) []byte {
	data, ok := d.nodes[number]
	if !ok {
		d.t.Fatalf("node %d is deleted, and is not stored", number)
	}
	delete(d.nodes, number)
	d.dead[number] = true
	return data
}

func (d *disk) reclaim(numbers []uint64) {
	for _, number := range numbers {
		if data := d.remove(number); !IsValue(number) {
			children, err := Children(data)
			if err != nil {
				d.t.Fatalf("%v", err)
			}
			d.reclaim(children)
		}
	}
}

func (d *disk) check() {
	d.t.Helper()
	var reached []uint64
	d.do(func(t *Tree) { t.Check(func(number uint64) { reached = append(reached, number) }) })
	slices.Sort(reached)
	if stored := slices.Sorted(maps.Keys(d.nodes)); !slices.Equal(reached, stored) {
		d.t.Fatalf("the root reaches %v, and stored are %v", reached, stored)
	}
}

type pair struct{ key, value string }

func pairOf(e Entry) pair {
	value := e.Value()
	if e.Size() != len(value) || !bytes.HasPrefix(e.Prefix(), value[:min(len(value), 16)]) {
		Abort(fmt.Errorf("the value %q has the size %d and the prefix %q", value, e.Size(), e.Prefix()))
	}
	return pair{string(e.Key()), string(value)}
}

var (
	anyKey     = rapid.OneOf(rapid.StringMatching(`[a-c]{1,5}`), rapid.StringMatching(`a{30}[a-z]{1,2}`), anyLongKey, anyLongKey)
	anyLongKey = rapid.Map(rapid.StringMatching(`[ab]{0,7}`), func(end string) string { return strings.Repeat("a", keyPrefixBytes-1) + end })
	anyValue   = rapid.Custom(func(t *rapid.T) string {
		return strings.Repeat(rapid.StringMatching(`[a-z]`).Draw(t, "letter"), rapid.SampledFrom([]int{0, 1, 5, 24, 25, 200}).Draw(t, "length"))
	})
)

// model is a sorted slice that takes the same steps as a tree.
type model struct {
	pairs []pair
	list  bool
}

func (m *model) add(t *rapid.T, tree *Tree) {
	p := pair{value: anyValue.Draw(t, "value")}
	if m.list {
		rank := rapid.IntRange(0, len(m.pairs)).Draw(t, "rank")
		tree.InsertAt(uint64(rank), []byte(p.value))
		m.pairs = slices.Insert(m.pairs, rank, p)
		return
	}
	tree.LimitInlineKeys(rapid.SampledFrom([]int{keyPrefixBytes, keyPrefixBytes, 0}).Draw(t, "inline"))
	p.key = anyKey.Draw(t, "key")
	rank, found := m.find(p.key)
	if replaced := tree.Put([]byte(p.key), []byte(p.value)); replaced != found {
		t.Fatalf("Put(%q) = %v", p.key, replaced)
	}
	if found {
		m.pairs[rank] = p
	} else {
		m.pairs = slices.Insert(m.pairs, rank, p)
	}
}

func (m *model) find(key string) (int, bool) {
	return slices.BinarySearchFunc(m.pairs, key, func(p pair, key string) int { return strings.Compare(p.key, key) })
}

func (m *model) step(t *rapid.T, tree *Tree) {
	from := rapid.IntRange(0, len(m.pairs)).Draw(t, "from")
	to := rapid.IntRange(from, len(m.pairs)).Draw(t, "to")
	switch rapid.IntRange(0, 5).Draw(t, "step") {
	case 0, 1:
		for range rapid.IntRange(1, 30).Draw(t, "additions") {
			m.add(t, tree)
		}
	case 2:
		tree.Remove(uint64(from), uint64(to))
		m.pairs = slices.Delete(m.pairs, from, to)
	case 3:
		if from < len(m.pairs) {
			m.pairs[from].value = anyValue.Draw(t, "value")
			tree.SetAt(uint64(from), []byte(m.pairs[from].value))
		}
	case 4:
		m.compare(t, tree, from, to)
	case 5:
		if !m.list {
			m.lookUpAndDelete(t, tree)
		}
	}
}

func (m *model) lookUpAndDelete(t *rapid.T, tree *Tree) {
	key := anyKey.Draw(t, "key")
	want, exists := m.find(key)
	if rank, found := tree.Rank([]byte(key)); rank != uint64(want) || found != exists {
		t.Fatalf("Rank(%q) = %d, %v, want %d, %v", key, rank, found, want, exists)
	}
	if e, found := tree.Get([]byte(key)); found != exists || (found && pairOf(e) != m.pairs[want]) {
		t.Fatalf("Get(%q) = %v, %v", key, e, found)
	}
	if tree.Delete([]byte(key)) != exists {
		t.Fatalf("Delete(%q) is not %v", key, exists)
	}
	if exists {
		m.pairs = slices.Delete(m.pairs, want, want+1)
	}
}

func (m *model) compare(t *rapid.T, tree *Tree, from, to int) {
	var up, down []pair
	for e := range tree.Ascend(uint64(from), uint64(to)) {
		up = append(up, pairOf(e))
	}
	for e := range tree.Descend(uint64(from), uint64(to)) {
		down = append(down, pairOf(e))
	}
	slices.Reverse(down)
	if want := m.pairs[from:to]; !slices.Equal(up, want) || !slices.Equal(down, want) || tree.Len() != uint64(len(m.pairs)) {
		t.Fatalf("ranks %d to %d of %d are %v upwards and %v downwards, want %v", from, to, tree.Len(), up, down, want)
	}
	if from < to && pairOf(tree.At(uint64(from))) != m.pairs[from] {
		t.Fatalf("At(%d) is not %v", from, m.pairs[from])
	}
}

func TestATreeBehavesAsASortedSliceAndLeaksNoNode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDisk(t, small)
		m := model{list: rapid.Bool().Draw(t, "list")}
		t.Repeat(map[string]func(*rapid.T){
			"operation": func(t *rapid.T) {
				d.do(func(tree *Tree) {
					for range rapid.IntRange(1, 4).Draw(t, "steps") {
						m.step(t, tree)
					}
				})
			},
			"": func(t *rapid.T) {
				d.check()
				d.do(func(tree *Tree) { m.compare(t, tree, 0, len(m.pairs)) })
			},
		})
	})
}

func filled(t testing.TB, n int) *disk {
	d := newDisk(t, usual)
	d.do(func(tree *Tree) {
		for i := range n {
			tree.Put(fmt.Appendf(nil, "%08d", i), make([]byte, 100))
		}
	})
	return d
}

func TestASmallTreeHasNoNodes(t *testing.T) {
	d := newDisk(t, usual)
	d.do(func(tree *Tree) { tree.Put([]byte("a"), make([]byte, 4000)) })
	if len(d.nodes) != 0 {
		t.Fatalf("4000 bytes take %d nodes", len(d.nodes))
	}
	d.do(func(tree *Tree) { tree.Put([]byte("b"), make([]byte, 300)) })
	if len(d.nodes) != 2 || len(d.state) > 100 {
		t.Fatalf("two large values take %d nodes and a root of %d bytes", len(d.nodes), len(d.state))
	}
}

func TestAChangeTouchesOnlyItsPath(t *testing.T) {
	d := filled(t, 50_000)
	for name, c := range map[string]struct {
		change        func(*Tree)
		reads, writes int
	}{
		"replacing a value": {func(tree *Tree) { tree.Put([]byte("00000007"), make([]byte, 100)) }, 3, 1},
		"inserting":         {func(tree *Tree) { tree.Put([]byte("00000300x"), nil) }, 3, 3},
		"removing a range":  {func(tree *Tree) { tree.Remove(1003, 45_001) }, 12, 6},
	} {
		if changes := d.do(c.change); d.reads > c.reads || len(changes.Written) > c.writes {
			t.Errorf("%s reads %d nodes and writes %d, want at most %d and %d", name, d.reads, len(changes.Written), c.reads, c.writes)
		}
	}
	d.check()
}

func TestAQueueLeavesNoGarbageAndShrinksToItsRoot(t *testing.T) {
	d := filled(t, 3000)
	for range 2999 {
		changes := d.do(func(tree *Tree) {
			tree.At(0)
			tree.Remove(0, 1)
		})
		if len(changes.Garbage) > 0 {
			t.Fatalf("a pop leaves the garbage %v", changes.Garbage)
		}
	}
	if len(d.nodes) != 0 {
		t.Fatalf("one element takes %d nodes", len(d.nodes))
	}
}

func TestAListThatGrowsAtAnEndFillsItsNodes(t *testing.T) {
	const elements, perFullLeaf = 20_000, 1024 / (entryBytes + 8)
	for name, rank := range map[string]func(*Tree) uint64{"front": func(*Tree) uint64 { return 0 }, "back": (*Tree).Len} {
		d := newDisk(t, usual)
		d.do(func(tree *Tree) {
			for range elements {
				tree.InsertAt(rank(tree), make([]byte, 8))
			}
		})
		if most := elements / perFullLeaf * 11 / 10; len(d.nodes) > most {
			t.Errorf("at the %s: %d nodes, want at most %d", name, len(d.nodes), most)
		}
	}
}

func walkAll(tree *Tree) {
	for e := range tree.Ascend(0, tree.Len()) {
		e.Value()
	}
}

func TestALimitOrAFailedReadEndsTheOperation(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*disk)
		want    error
	}{
		"reads":   {func(d *disk) { d.limits.Reads = 50 }, ErrTooMuch},
		"bytes":   {func(d *disk) { d.limits.Work = 50_000 }, ErrTooMuch},
		"missing": {func(d *disk) { delete(d.nodes, 20) }, errMissing},
		"cut off": {func(d *disk) { d.nodes[20] = d.nodes[20][:30] }, ErrCorrupt},
		"count":   {func(d *disk) { d.nodes[20] = appendNode(nil, &node{entries: []entry{{}}}) }, ErrCorrupt},
	} {
		d := filled(t, 1000)
		c.prepare(d)
		if _, err := d.try(walkAll); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestCheckFindsKeysOutOfOrder(t *testing.T) {
	d := filled(t, 1000)
	d.nodes[20] = bytes.Replace(d.nodes[20], []byte("0000"), []byte("9000"), 1)
	if _, err := d.try(func(tree *Tree) { tree.Check(func(uint64) {}) }); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("got %v", err)
	}
}

// BenchmarkInsert leaves the stored tree as it is, so each turn decodes and encodes one path.
func BenchmarkInsert(b *testing.B) {
	const entries = 300_000
	d, value, i := filled(b, entries), make([]byte, 100), 0
	b.ReportAllocs()
	for b.Loop() {
		i += 7919
		t, _ := d.try(func(tree *Tree) { tree.Put(fmt.Appendf(nil, "%08dx", i%entries), value) })
		t.Commit(nil)
		t.Close()
	}
}
