package archtest

import (
	"cmp"
	"fmt"
	"go/ast"
	"maps"
	"slices"
)

// maxMethods bounds the methods of one type. The limit on files cannot see a type that grows by a
// file for each feature.
const maxMethods = 100

// largeTypes have limits of their own. Lower one when its type shrinks, and add no further type.
var largeTypes = map[string]int{
	"pd/cluster.View":                 225,
	"shard.Replica":                   135,
	"kvnode/store.Store":              130,
	"router/internal/redis/resp.conn": 124,
}

// Methods finds types that have more than one job.
func Methods(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		counts := countMethods(p)
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			if limit := cmp.Or(largeTypes[p.Path+"."+name], maxMethods); counts[name] > limit {
				found = append(found, Violation{p.Path, fmt.Sprintf("%s has %d methods, more than %d: give a feature its own type", name, counts[name], limit)})
			}
		}
	}
	return found
}

func countMethods(p Package) map[string]int {
	counts := map[string]int{}
	for _, f := range written([]Package{p}) {
		for _, fn := range functions(f) {
			if fn.Recv != nil && !f.Test {
				counts[typeName(fn.Recv.List[0].Type)]++
			}
		}
	}
	return counts
}

// typeName returns T for the receivers T, *T and *T[P].
func typeName(receiver ast.Expr) string {
	for node := range ast.Preorder(receiver) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}
