package keys

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/partition"
)

// A split would silently drop the records under a prefix that it does not know.
func TestASplitKnowsEveryPrefix(t *testing.T) {
	user := []byte("{tag}key")
	node, garbage := NodeKey(partition.Of(user), 7, 2), GarbageKey(9, partition.Of(user), 7)
	piece := PieceKey(partition.Of(user), 7, 0)
	hashed := map[string][]byte{
		"Nodes": node[:], "Garbage": garbage[:], "Pieces": piece[:],
		"Data": AppendData(nil, user), "Expiry": AppendExpiry(nil, '{', user), "Txn": AppendDecision(nil, partition.Of(user), [16]byte{1}),
	}
	// Package fsm decides on these.
	whole := map[string][]byte{"Counts": CountCursor, "Meta": State, "Session": AppendSession(nil, 7), "History": {byte(History), 7}}
	whole["Undo"] = []byte{byte(Undo), 0, 0, 0, 7} // Only the store reads it, to undo an unfinished commit of this replica.
	for name, key := range hashed {
		if hash, ok := HashOf(key); !ok || hash != partition.Of(user) {
			t.Errorf("%s: hash %x, %v; want that of the user key", name, hash, ok)
		}
	}
	for name, key := range whole {
		if _, ok := HashOf(key); ok {
			t.Errorf("%s is hashed", name)
		}
	}
	if _, ok := HashOf(AppendPart(nil, [16]byte{1}, 0)); ok {
		t.Error("a prepared part is hashed")
	}
	names := prefixNames(t)
	if len(names) != len(hashed)+len(whole) {
		t.Errorf("the prefixes are %v: let HashOf or fsm.Machine.Inherit handle each, and list it here", names)
	}
}

func prefixNames(t *testing.T) (names []string) {
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && !strings.HasSuffix(name, "_test.go") {
				if kind, ok := v.Type.(*ast.Ident); ok && kind.Name == "Prefix" {
					names = append(names, v.Names[0].Name)
				}
			}
			return true
		})
	}
	return names
}
