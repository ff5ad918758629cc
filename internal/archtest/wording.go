package archtest

import (
	"go/ast"
	"slices"
	"strings"
)

// mayReadErrors lists the files and folders that may search the text of an error, each with the reason.
var mayReadErrors = map[string]string{
	"tools/lab": "a test rig", "tools/miruchaos": "a test rig", "tools/miruload": "it reads the errors of other products", "tools/internal/pairs": "a test rig",

	"kvnode/rocks":                   "RocksDB's errors",
	"pd/meta/etcd":                   "etcd's log",
	"router/client/endpoint.go":      "gRPC's errors",
	"tools/miructl/importer":         "Redis's errors",
	"tools/miructl/report/causes.go": "the errors of gRPC, TLS and older releases",
}

// Wording finds code that searches the text of an error, which any release may reword. Code must decide by a type or a
// field. The rule sees only a text that is searched where it is taken from the error.
func Wording(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		if f.forTests() || mayReadErrorsIn(f.Name) {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && searches(call) && slices.ContainsFunc(call.Args, isErrorText) {
				found = append(found, Violation{f.at(n), "decides by the wording of an error: give the error a type or a field"})
			}
			return true
		})
	}
	return found
}

func mayReadErrorsIn(file string) bool {
	for place := range mayReadErrors {
		if file == place || strings.HasPrefix(file, place+"/") {
			return true
		}
	}
	return false
}

func searches(call *ast.CallExpr) bool {
	fn, ok := call.Fun.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Contains", "HasPrefix", "HasSuffix", "Index", "EqualFold", "MatchString", "FindStringSubmatch"}, fn.Sel.Name)
}

func isErrorText(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		return isErrorText(e.Fun) || slices.ContainsFunc(e.Args, isErrorText)
	case *ast.SelectorExpr:
		return slices.Contains([]string{"Error", "Message", "GetMessage"}, e.Sel.Name)
	case *ast.Ident:
		return e.Name == "errText"
	}
	return false
}
