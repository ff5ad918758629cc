package archtest

import "go/ast"

// Sleeps finds calls of time.Sleep that should wait for a condition instead. A test may sleep in a polling loop.
// Every other sleep needs a comment on its line that gives the reason.
func Sleeps(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		var loop ast.Node // the outermost loop around the node
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if n == nil {
				return true
			}
			if loop != nil && n.Pos() >= loop.End() {
				loop = nil
			}
			if _, ok := n.(*ast.ForStmt); ok && f.forTests() && loop == nil {
				loop = n
			}
			if call, ok := n.(*ast.CallExpr); ok && loop == nil && isSleep(call) && !f.commented(call) {
				found = append(found, Violation{f.at(n), "sleeps: wait for a condition, or say on this line why not"})
			}
			return true
		})
	}
	return found
}

func (f *File) commented(n ast.Node) bool {
	line := f.fset.Position(n.Pos()).Line
	for _, c := range f.AST.Comments {
		if f.fset.Position(c.Pos()).Line == line {
			return true
		}
	}
	return false
}

func isSleep(call *ast.CallExpr) bool {
	fn, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || fn.Sel.Name != "Sleep" {
		return false
	}
	pkg, ok := fn.X.(*ast.Ident)
	return ok && pkg.Name == "time"
}
