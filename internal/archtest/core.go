package archtest

import (
	"fmt"
	"go/ast"
	"slices"
)

// The pure core is package shard and its subpackages: it takes input and returns work. It must not depend on a
// goroutine, clock, socket, file or random source. Otherwise it could behave differently in the simulator and in a
// store.

// impureImports lists the packages that the pure core must not import.
var impureImports = []string{
	"net", "os", "syscall", "golang.org/x/sys", "C", "unsafe", "crypto/rand", "math/rand",
	"log", "google.golang.org/grpc", "github.com/prometheus",
}

// clockFunctions lists the functions of package time that the pure core must not call. The core may use the package's
// types.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// PureCore finds uses of goroutines, clocks, sockets, files and randomness in shard, pd/rebuild,
// router/routing/parts, router/routing/cut and router/routing/transact. Packages whose name ends in "test" are test
// helpers, and are exempt as tests are.
func PureCore(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		if !withinAny(p.Path, []string{"shard", "router/routing/parts", "router/routing/cut", "router/routing/transact", "pd/rebuild"}) || suite(p.Path) {
			continue
		}
		for _, f := range p.source() {
			found = append(found, checkImportsArePure(f)...)
			found = append(found, checkCodeIsPure(f)...)
		}
	}
	return found
}

func checkImportsArePure(f *File) []Violation {
	var found []Violation
	for _, imported := range f.imports() {
		// math/rand/v2 is allowed, because its generators take their random source as an argument.
		if imported != "math/rand/v2" && withinAny(imported, impureImports) {
			found = append(found, Violation{f.Name, fmt.Sprintf("imports %s: the pure core has no goroutine, clock, socket, file or chance", imported)})
		}
	}
	return found
}

func checkCodeIsPure(f *File) []Violation {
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
