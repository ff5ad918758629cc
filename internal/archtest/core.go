package archtest

import (
	"fmt"
	"go/ast"
	"slices"
)

// The pure core is shard and all below it: it takes input and returns work.
// What the simulator runs is exactly what the store runs only as long as no
// goroutine, clock, socket, file or random source decides anything there.

// impureImports lists imports that reach out of the pure core.
var impureImports = []string{
	"net", "os", "syscall", "golang.org/x/sys", "C", "unsafe", "crypto/rand", "math/rand",
	"log", "google.golang.org/grpc", "github.com/prometheus",
}

// clockFunctions lists what package time does; its types may be used.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// PureCore finds goroutines, clocks, sockets, files and chance in shard, pd/rebuild, router/routing/parts, router/routing/cut and router/routing/transact.
// Packages whose name ends in "test" are suites for others' tests and may use
// what a test may.
func PureCore(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		if !withinAny(p.Path, []string{"shard", "router/routing/parts", "router/routing/cut", "router/routing/transact", "pd/rebuild"}) || suite(p.Path) {
			continue
		}
		for _, f := range p.source() {
			found = append(found, impureImportsImports(f)...)
			found = append(found, impureImportsActs(f)...)
		}
	}
	return found
}

func impureImportsImports(f *File) []Violation {
	var found []Violation
	for _, imported := range f.imports() {
		// The second version of math/rand takes its source as an argument.
		if imported != "math/rand/v2" && withinAny(imported, impureImports) {
			found = append(found, Violation{f.Name, fmt.Sprintf("imports %s: the pure core has no goroutine, clock, socket, file or chance", imported)})
		}
	}
	return found
}

func impureImportsActs(f *File) []Violation {
	var found []Violation
	ast.Inspect(f.AST, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, Violation{f.at(n), "starts a goroutine: the pure core returns work, the store runs it"})
		case *ast.SelectorExpr:
			pkg, ok := n.X.(*ast.Ident)
			if ok && pkg.Name == "time" && slices.Contains(clockFunctions, n.Sel.Name) {
				found = append(found, Violation{f.at(n), fmt.Sprintf("calls time.%s: in the pure core time is an argument", n.Sel.Name)})
			}
		}
		return true
	})
	return found
}
