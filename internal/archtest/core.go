package archtest

import (
	"fmt"
	"go/ast"
	"slices"
)

// This file checks that package shard and its subpackages, called the pure core, are deterministic. They leave all
// I/O to their caller. They must use no goroutine, clock, socket, file or random source. With any of those, they
// could behave differently in the simulator than in a real store.

var impureImports = []string{
	"net", "os", "syscall", "golang.org/x/sys", "C", "unsafe", "crypto/rand", "math/rand",
	"log", "google.golang.org/grpc", "github.com/prometheus",
}

// clockFunctions lists the functions of package time that deterministic packages must not call (see PureCore). Types
// such as time.Duration are allowed.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// PureCore checks the packages that must be deterministic, such as shard and pd/rebuild. It reports each use of a
// goroutine, clock, socket, file or random source. Tests are exempt. So are test helper packages, whose names end in
// "test".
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
