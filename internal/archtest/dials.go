package archtest

import (
	"go/ast"
	"path"
	"slices"
)

// Dials finds gRPC connections that bypass dial.GRPC, and so lack the options that every connection needs.
func Dials(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		if f.forTests() || path.Dir(f.Name) == "internal/net/dial" {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if name, ok := n.(*ast.SelectorExpr); ok && isGRPCDial(name) {
				found = append(found, Violation{f.at(n), "would look for a service config in DNS: connect with dial.GRPC"})
			}
			return true
		})
	}
	return found
}

func isGRPCDial(name *ast.SelectorExpr) bool {
	pkg, ok := name.X.(*ast.Ident)
	return ok && pkg.Name == "grpc" && slices.Contains([]string{"NewClient", "Dial", "DialContext"}, name.Sel.Name)
}
