package script

import (
	"crypto/rand"
	"slices"
	"strconv"
	"strings"

	"github.com/yuin/gopher-lua/ast"
)

// operatorPrefix marks a Lua string constant as a placeholder for a Go function in operators.go. After a script is
// compiled, each placeholder is replaced with its function. The prefix is random, so no script can forge a
// placeholder.
var operatorPrefix = rand.Text()

// rewriter changes a script's syntax tree, so that operations such as concatenation call the Go functions in
// operators.go. It also replaces the constructs that gopher-lua 1.1 compiles wrongly. Each such construct is
// described where it is handled, and has a test case in testdata/same.txt.
type rewriter struct {
	locals    []string // the local variables that are in scope
	depth     int
	functions int
	constants map[string]bool
	usesArg   bool
}

func (r *rewriter) descend(line int) {
	r.depth++
	if r.depth > maxNesting {
		refuse(line, "chunk has too many syntax levels")
	}
}

func (r *rewriter) constant(line int, text string) {
	r.constants[text] = true
	if len(r.constants) > maxConstants {
		refuseAtLimit(line, "script has more than %d different names and constants: pass data as arguments", maxConstants)
	}
}

// block rewrites statements in a new scope that starts with the given variables.
func (r *rewriter) block(stmts []ast.Stmt, variables ...string) []ast.Stmt {
	outer := len(r.locals)
	r.locals = append(r.locals, variables...)
	stmts = r.statements(stmts)
	r.locals = r.locals[:outer]
	return stmts
}

func (r *rewriter) statements(stmts []ast.Stmt) []ast.Stmt {
	var out []ast.Stmt
	for _, s := range stmts {
		line := s.Line()
		// Rewrite "local function f" into a declaration followed by an assignment, so that f can call itself. The
		// statement "local f = function" must stay as it is, but has the same type of node. Only LastLine tells them
		// apart: it is zero for "local f = function".
		if f, ok := s.(*ast.LocalAssignStmt); ok && f.LastLine() != 0 {
			out = append(out, r.statement(declare(line, f.Names)))
			s = assignment(line, variable(line, f.Names[0]), f.Exprs[0])
		}
		r.descend(line)
		out = append(out, r.statement(s))
		r.depth--
	}
	return out
}

func (r *rewriter) statement(s ast.Stmt) ast.Stmt {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return r.assign(s)
	case *ast.LocalAssignStmt:
		r.expressions(s.Exprs)
		r.locals = append(r.locals, s.Names...)
		if len(r.locals) > maxConstants {
			refuse(s.Line(), "too many local variables")
		}
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			target = at(s.Line(), &ast.AttrGetExpr{Object: s.Name.Receiver, Key: literal(s.Line(), s.Name.Method)})
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		return r.assign(assignment(s.Line(), target, s.Func))
	case *ast.FuncCallStmt:
		s.Expr = r.expression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = r.block(s.Stmts)
	case *ast.IfStmt:
		s.Condition = r.expression(s.Condition)
		s.Then = r.block(s.Then)
		s.Else = r.block(s.Else)
	case *ast.ReturnStmt:
		r.expressions(s.Exprs)
		s.Exprs = fitRegisters(s.Exprs)
	case *ast.WhileStmt, *ast.RepeatStmt, *ast.NumberForStmt, *ast.GenericForStmt:
		return r.loop(s)
	case *ast.BreakStmt:
	default:
		refuse(s.Line(), "Lua 5.1 has no goto and no labels")
	}
	return s
}

// assign rewrites an assignment so that it evaluates everything into temporaries first. The compiler would
// otherwise overwrite a local variable that is still needed, as in "a, b = b, a".
func (r *rewriter) assign(s *ast.AssignStmt) ast.Stmt {
	line := s.Line()
	var operands []ast.Expr // the tables and keys on the left
	var operandNames, valueNames []string
	var stores []ast.Stmt
	for i, target := range s.Lhs {
		// This name cannot clash with the script's variables, because no Lua identifier starts with a digit.
		name := strconv.Itoa(i)
		valueNames = append(valueNames, name)
		value := variable(line, name)
		var store ast.Expr
		switch target := target.(type) {
		case *ast.AttrGetExpr:
			operands = append(operands, r.expression(target.Object), single(r.expression(target.Key)))
			operandNames = append(operandNames, name+"table", name+"key")
			store = operator(line, "set", variable(line, name+"table"), variable(line, name+"key"), value)
		case *ast.IdentExpr:
			if slices.Contains(r.locals, target.Value) {
				stores = append(stores, assignment(line, target, value))
				continue
			}
			store = operator(line, "setGlobal")
		}
		stores = append(stores, at(line, &ast.FuncCallStmt{Expr: store}))
	}
	r.expressions(s.Rhs)
	stores = append(stores, declare(line, append(operandNames, valueNames...), append(operands, s.Rhs...)...))
	slices.Reverse(stores)
	return scope(line, stores...)
}

func (r *rewriter) loop(s ast.Stmt) ast.Stmt {
	line, functionsBefore := s.Line(), r.functions
	// Start the loop with an instruction that does nothing. This avoids a bug in gopher-lua's compiler, which
	// miscompiles a backward jump whose target is another jump.
	start := []ast.Stmt{scope(line, declare(line, []string{"0"}))}
	switch s := s.(type) {
	case *ast.WhileStmt:
		exit := &ast.IfStmt{
			Condition: at(line, &ast.UnaryNotOpExpr{Expr: r.expression(s.Condition)}),
			Then:      []ast.Stmt{at(line, &ast.BreakStmt{})},
		}
		s.Condition = at(line, &ast.TrueExpr{})
		start = append(start, at(line, exit))
		s.Stmts = append(start, r.block(s.Stmts)...)
	case *ast.RepeatStmt:
		outer := len(r.locals)
		s.Stmts = append(start, r.statements(s.Stmts)...)
		s.Condition = r.expression(s.Condition)
		r.locals = r.locals[:outer]
	case *ast.NumberForStmt:
		s.Init = r.bound(s.Init, "initial value")
		s.Limit = r.bound(s.Limit, "limit")
		s.Step = r.bound(s.Step, "step")
		s.Stmts = r.block(s.Stmts, s.Name)
	case *ast.GenericForStmt:
		// Wrap the expressions of a "for ... in" loop in one call that returns them all. Otherwise gopher-lua's
		// compiler might not set all three of the loop's hidden variables: the iterator, its state and the control
		// value.
		r.expressions(s.Exprs)
		values := operator(line, "values", s.Exprs...)
		values.AdjustRet = false
		s.Exprs = []ast.Expr{values}
		s.Stmts = append(start, r.block(s.Stmts, s.Names...)...)
	}
	if r.functions == functionsBefore {
		return s
	}
	// Work around a bug in gopher-lua: "break" does not close the upvalues of the blocks that it leaves. The end of
	// an enclosing block closes them, but only if one of that block's own variables is captured. So wrap the loop in
	// a block with a dummy variable that a closure captures.
	capture := &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{declare(line, []string{"1"}, variable(line, "0"))}}
	r.countFunction(line)
	return scope(line, declare(line, []string{"0"}, at(line, capture)), s)
}

// bound rewrites a bound of a numeric for loop, so that its value is converted to a number. The value may be a
// string, such as ARGV[1].
func (r *rewriter) bound(e ast.Expr, role string) ast.Expr {
	switch e.(type) {
	case nil:
		return nil
	case *ast.NumberExpr, *ast.UnaryLenOpExpr:
		return r.expression(e)
	}
	return operator(e.Line(), "forNumber", r.expression(e), literal(e.Line(), role))
}

func (r *rewriter) expressions(list []ast.Expr) {
	for i, e := range list {
		list[i] = r.expression(e)
	}
}

func (r *rewriter) expression(e ast.Expr) ast.Expr {
	line := e.Line()
	r.descend(line)
	defer func() { r.depth-- }()
	switch e := e.(type) {
	case *ast.StringExpr:
		r.constant(line, e.Value)
	case *ast.IdentExpr:
		r.constant(line, e.Value)
		r.usesArg = r.usesArg || e.Value == "arg"
	case *ast.NumberExpr:
		n, ok := parseNumber(e.Value)
		if !ok {
			refuse(line, "malformed number near '%.80s'", e.Value)
		}
		// Write the number in its canonical form. Otherwise gopher-lua's compiler would read 0010 as octal.
		e.Value = formatNumber(n, exactDigits)
		r.constant(line, e.Value)
	case *ast.AttrGetExpr:
		e.Object = r.expression(e.Object)
		e.Key = r.expression(e.Key)
		if _, named := e.Key.(*ast.StringExpr); !named {
			return operator(line, "get", e.Object, single(e.Key))
		}
	case *ast.FuncCallExpr:
		if e.Func != nil {
			e.Func = r.expression(e.Func)
		} else {
			e.Receiver = r.expression(e.Receiver)
			r.constant(line, e.Method)
		}
		r.expressions(e.Args)
		e.Args = fitRegisters(e.Args)
	case *ast.ArithmeticOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
		if e.Operator == "%" {
			return operator(line, "modulo", e.Lhs, single(e.Rhs))
		}
	case *ast.LogicalOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
	case *ast.UnaryMinusOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.UnaryLenOpExpr:
		return operator(line, "length", single(r.expression(e.Expr)))
	case *ast.StringConcatOpExpr:
		return r.concat(e)
	case *ast.TableExpr:
		return r.table(e)
	case *ast.FunctionExpr:
		return r.function(e)
	}
	return e
}

func (r *rewriter) concat(e ast.Expr) ast.Expr {
	line := e.Line()
	var parts []ast.Expr
	for {
		pair, ok := e.(*ast.StringConcatOpExpr)
		if !ok {
			return operator(line, "concat", fitRegisters(append(parts, single(r.expression(e))))...)
		}
		parts = append(parts, r.expression(pair.Lhs))
		e = pair.Rhs
	}
}

// table rewrites a table constructor into a call of the Go function "construct".
func (r *rewriter) table(e *ast.TableExpr) ast.Expr {
	// maxArguments limits how many of the table's keys and values become separate arguments of the generated call. If
	// there are more, all but the last are packed into one list. Each argument takes a register, and a Lua function
	// has only 200.
	const maxArguments = 16
	var layout strings.Builder
	var values []ast.Expr
	for _, f := range e.Fields {
		if f.Key == nil {
			layout.WriteString(positionalField)
			values = append(values, f.Value)
		} else {
			layout.WriteString(keyedField)
			values = append(values, f.Key, single(f.Value))
		}
	}
	r.expressions(values)
	args := []ast.Expr{literal(e.Line(), layout.String()), at(e.Line(), &ast.NilExpr{})}
	if len(values) > maxArguments {
		last := len(values) - 1
		args[1] = listOf(values[:last])
		values = values[last:]
	}
	return operator(e.Line(), "table", append(args, values...)...)
}

func (r *rewriter) function(e *ast.FunctionExpr) ast.Expr {
	line, parameters := e.Line(), e.ParList.Names
	r.countFunction(line)
	if e.ParList.HasVargs {
		parameters = append(slices.Clone(parameters), "arg")
	}
	e.Stmts = r.block(e.Stmts, parameters...)
	if e.ParList.HasVargs && r.usesArg {
		pack := declare(line, []string{"arg"}, operator(line, "arg", at(line, &ast.Comma3Expr{})))
		e.Stmts = slices.Insert(e.Stmts, 0, pack)
	}
	return operator(line, "closure", e)
}

func (r *rewriter) countFunction(line int) {
	r.functions++
	if r.functions > maxFunctions {
		refuseAtLimit(line, "script has more than %d functions", maxFunctions)
	}
}

// fitRegisters rewrites a long list of expressions, so that the values are collected in a table and then unpacked.
// Otherwise each value would take a register, and a valid script could fail to compile: a function has 250 registers
// in Lua, but only 200 in gopher-lua.
func fitRegisters(values []ast.Expr) []ast.Expr {
	// Leave lists of up to maxValues values unchanged. Packing them into a table would save little, because building
	// the table itself takes 50 Lua registers.
	const maxValues = 60
	if len(values) <= maxValues {
		return values
	}
	last := len(values) - 1
	all := operator(values[0].Line(), "spread", listOf(values[:last]), values[last])
	all.AdjustRet = false
	return []ast.Expr{all}
}

// listOf returns a Lua expression that packs the values into a list, as in {a, b, c}. The list serves only to pass
// many values to a Go function in operators.go. The script never sees it.
func listOf(values []ast.Expr) ast.Expr {
	list := at(values[0].Line(), &ast.TableExpr{})
	for _, v := range values {
		list.Fields = append(list.Fields, &ast.Field{Value: single(v)})
	}
	return list
}

// single cuts an expression to one value, as parentheses do.
func single(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
	return e
}

func at[Node ast.PositionHolder](line int, n Node) Node {
	n.SetLine(line)
	return n
}

func operator(line int, name string, args ...ast.Expr) *ast.FuncCallExpr {
	return at(line, &ast.FuncCallExpr{Func: literal(line, operatorPrefix+name), Args: args, AdjustRet: true})
}

func literal(line int, text string) ast.Expr { return at(line, &ast.StringExpr{Value: text}) }

func variable(line int, name string) ast.Expr { return at(line, &ast.IdentExpr{Value: name}) }

func scope(line int, stmts ...ast.Stmt) ast.Stmt { return at(line, &ast.DoBlockStmt{Stmts: stmts}) }

func declare(line int, names []string, values ...ast.Expr) ast.Stmt {
	return at(line, &ast.LocalAssignStmt{Names: names, Exprs: values})
}

func assignment(line int, target, value ast.Expr) *ast.AssignStmt {
	return at(line, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{value}})
}
