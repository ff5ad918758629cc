package collection

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// smallNodes give a few dozen elements a tree of several levels.
var smallNodes = tree.Limits{NodeBytes: 64, RootLeafBytes: 128, InlineBytes: 24, Reads: MaxNodes, Work: MaxWork}

// failer is a *testing.T or a *rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// modelKey stores one key as a shard would, and checks it after every op.
type modelKey struct {
	t      failer
	limits *tree.Limits
	stored Stored
	nodes  nodeMap
	// last is the result of the last op.
	last Result
	// unchecked saves the check after each op, in tests of large collections.
	unchecked bool
}

type nodeMap map[uint64][]byte

func (m nodeMap) Node(number uint64) ([]byte, error) {
	data, ok := m[number]
	if !ok {
		return nil, fmt.Errorf("node %d is missing", number)
	}
	return data, nil
}

func newModelKey(t failer) *modelKey {
	nodes := nodeMap{}
	return &modelKey{t: t, limits: &smallNodes, nodes: nodes, stored: Stored{Nodes: nodes, Now: 1_000_000}}
}

// run sends an op through its encoding, stores its result and returns its reply.
func (k *modelKey) run(op Op) Value {
	k.t.Helper()
	if parsed, err := ParseOp(AppendOp(nil, &op)); err == nil {
		op = parsed
	}
	result, err := run(&op, k.stored, k.limits)
	if err != nil {
		k.t.Fatalf("%s: %v", op.Code, err)
	}
	if result.Effect != Unchanged && !op.Code.Writes() {
		k.t.Fatalf("%s has changed the key, and its row says that it only reads", op.Code)
	}
	k.last = result
	k.store(&result)
	if !k.unchecked {
		k.check()
	}
	v, rest := result.Reply.withoutSuffix().decode()
	if len(result.Reply) == 0 || len(rest) > 0 {
		k.t.Fatalf("%s replies %q, which is not one value", op.Code, result.Reply)
	}
	return v
}

func (k *modelKey) store(r *Result) {
	if r.Effect == Unchanged {
		return
	}
	if r.Effect != Updated && k.stored.Exists {
		children, err := Children(k.stored.Body)
		if err != nil {
			k.t.Fatalf("children of the head: %v", err)
		}
		k.reclaim(children)
	}
	k.stored.Exists = r.Effect != Deleted
	k.stored.Type, k.stored.Body = r.Type, r.Body
	for _, n := range r.Written {
		k.nodes[n.Number] = n.Data
	}
	for _, number := range r.Freed {
		k.remove(number)
	}
	k.reclaim(r.Garbage)
}

func (k *modelKey) reclaim(numbers []uint64) {
	for _, number := range numbers {
		data := k.remove(number)
		if tree.IsValue(number) {
			continue
		}
		children, err := tree.Children(data)
		if err != nil {
			k.t.Fatalf("children of node %d: %v", number, err)
		}
		k.reclaim(children)
	}
}

func (k *modelKey) remove(number uint64) []byte {
	data, err := k.nodes.Node(number)
	if err != nil {
		k.t.Fatalf("deleting: %v", err)
	}
	delete(k.nodes, number)
	return data
}

func (k *modelKey) check() {
	k.t.Helper()
	var reached []uint64
	if k.stored.Exists {
		if err := Check(k.stored, func(number uint64) { reached = append(reached, number) }); err != nil {
			k.t.Fatalf("%v", err)
		}
	}
	slices.Sort(reached)
	if stored := slices.Sorted(maps.Keys(k.nodes)); !slices.Equal(reached, stored) {
		k.t.Fatalf("the head reaches the nodes %v, and stored are %v", reached, stored)
	}
}

// pieces returns the whole dump of the key, or nothing if it is absent.
func (k *modelKey) pieces() []Piece {
	k.t.Helper()
	var pieces []Piece
	for offset := uint64(0); k.stored.Exists; {
		reply := k.run(DumpOp(offset))
		p, err := ParsePiece(reply.Bytes)
		if err != nil {
			k.t.Fatalf("the dump at %d is %q: %v", offset, reply.Bytes, err)
		}
		pieces = append(pieces, p)
		if p.Last {
			break
		}
		offset += uint64(len(p.Elements))
	}
	return pieces
}

func (k *modelKey) dump() []Element {
	k.t.Helper()
	var elements []Element
	for _, p := range k.pieces() {
		elements = append(elements, p.Elements...)
	}
	return elements
}

// reload replaces the key with its own dump, in pieces of three elements.
func (k *modelKey) reload() {
	k.t.Helper()
	if !k.stored.Exists {
		return
	}
	elements := k.dump()
	for p := (Piece{Type: k.stored.Type}); !p.Last; p.Offset += uint64(len(p.Elements)) {
		rest := elements[p.Offset:]
		p.Elements = rest[:min(3, len(rest))]
		p.Last = len(rest) <= 3
		if reply := k.run(LoadOp(AppendPiece(nil, &p))); reply.Kind != KindStatus {
			k.t.Fatalf("loading %q at %d: %s", p.Elements, p.Offset, reply.Bytes)
		}
	}
	if again := k.dump(); fmt.Sprintf("%q", again) != fmt.Sprintf("%q", elements) {
		k.t.Fatalf("loaded %q, and the dump is %q", elements, again)
	}
}
