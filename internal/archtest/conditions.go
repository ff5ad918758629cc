package archtest

import (
	"go/ast"
	"go/token"
)

// Conditions finds each && that is an operand of || without parentheses.
func Conditions(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		for n := range ast.Preorder(f.AST) {
			or, ok := n.(*ast.BinaryExpr)
			if !ok || or.Op != token.LOR {
				continue
			}
			for _, operand := range []ast.Expr{or.X, or.Y} {
				if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
					found = append(found, Violation{f.at(and), "has && within ||: put it in parentheses"})
				}
			}
		}
	}
	return found
}
