package archtest

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A figure is a phrase of the manual that quotes a constant. In the phrase, {n} stands for the constant as a number,
// and {size} for it in bytes.
type figure struct{ phrase, dir, name string }

var figures = map[string][]figure{
	"docs/reference/limits.md": {
		{"| key | 1 B to {size}", "shard/command", "MaxKey"},
		{"HTTP writes or reads whole | {size}", "shard/command", "MaxValue"},
		{"(redis.md#long-strings) | {size}", "shard/collection", "MaxLongString"},
		{"{size} for a field, member", "shard/collection", "MaxValue"},
		{"{size} for a field with its value", "shard/collection", "MaxField"},
		{"{n} keys to read", "shard/command", "MaxBatch"},
		{"writes and {size}; the values", "shard/command", "MaxBatchBytes"},
		{"have at most {size} in all", "shard/command", "MaxOutput"},
		{"it returns at most {size} of values", "shard/command", "MaxTxnReturned"},
		{"{n} keys, scanned ones included", "shard/command", "MaxTxnKeys"},
		{"{n} comparisons and operations, and", "shard/command", "MaxTxnOps"},
		{"a transaction compares | {n},", "shard/command", "MaxRanges"},
		{"{size} of values and", "shard/command", "MaxTxnRead"},
		{"and {n} records", "shard/command", "MaxRangeRecords"},
		{"[{n}](redis.md#limits)", "router/internal/redis/optimistic", "MaxWideKeys"},
		{"{n}, with 16 databases each", "internal/security/access", "maxNamespaces"},
		{"names of up to {size}", "internal/keyspace", "MaxNameBytes"},
		{"| gRPC metadata | {size}", "internal/net/untrusted", "MaxHeaderBytes"},
		{"in one message of {size}", "shard/write", "MaxPreparedBytes"},
		{"etcd's API | {size};", "shard/etcd", "MaxKey"},
		{"keys of a lease | {n},", "shard/etcd", "MaxKeys"},
		{"with {size} of names", "shard/etcd", "MaxKeyBytes"},
		{"{n} comparisons and operations with the nested", "shard/etcd", "MaxOps"},
		{"and {n} levels", "shard/etcd", "MaxDepth"},
	},
	"docs/guides/keys.md": {
		{"A whole key may have {size}", "shard/command", "MaxKey"},
	},
	"docs/reference/redis.md": {
		{"A command has up to {size}", "router/internal/redis/wire", "MaxCommandBytes"},
		{"2^32 bits ({size})", "shard/collection", "MaxBitmap"},
		{"a consumer has at most {size}", "shard/collection", "MaxGroupName"},
		{"| a script | {n} keys", "router/internal/redis/optimistic", "MaxWideKeys"},
		{"may number {n} together", "shard/command", "MaxWideOps"},
		{"running and {n} waiting", "router/internal/redis/scheduler", "MaxJobs"},
		{"frame each element | {size}", "shard/collection", "MaxLargeReply"},
	},
	"docs/operations/security.md": {
		{"at most {n} users", "internal/security/access", "maxUsers"},
		{"and {n} roles", "internal/security/access", "maxRoles"},
		{"up to {n} passwords", "internal/security/access", "maxPasswords"},
		{"and {n} tokens", "internal/security/access", "maxItems"},
		{"{n} iterations", "internal/security/access", "Iterations"},
	},
	"docs/operations/sizing.md": {
		{"memory.md#stores) | {size} |", "internal/process/memory", "MinStore"},
		{"| router | {size} |", "internal/process/memory", "MinRouter"},
		{"| placement driver | {size} |", "internal/process/memory", "MinDriver"},
		{"replicas at up to {size}/s", "kvnode/snapshot", "DefaultBytesPerSecond"},
	},
}

// wrongFigures lists the phrases that a page should have and lacks.
func (r repository) wrongFigures(page string, figures []figure) (wrong []string) {
	text := strings.Join(strings.Fields(r[page]), " ")
	for _, f := range figures {
		n, ok := constant.Int64Val(r.constantsOf(f.dir).value(ast.NewIdent(f.name)))
		if !ok {
			wrong = append(wrong, fmt.Sprintf("%s.%s is no integer constant of that package alone", f.dir, f.name))
			continue
		}
		if want := strings.NewReplacer("{n}", withCommas(n), "{size}", inBytes(n)).Replace(f.phrase); !strings.Contains(text, want) {
			wrong = append(wrong, fmt.Sprintf("%q for %s.%s", want, f.dir, f.name))
		}
	}
	return wrong
}

// constants maps the names of one package's constants to their expressions. They come from the source, so that the
// test sees unexported ones too.
type constants map[string]ast.Expr

func (r repository) constantsOf(dir string) constants {
	c := constants{}
	for name, text := range r {
		if path.Dir(name) != dir || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, _ := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.CONST {
				for _, spec := range decl.Specs {
					spec := spec.(*ast.ValueSpec)
					for i, value := range spec.Values {
						c[spec.Names[i].Name] = value
					}
				}
			}
		}
	}
	return c
}

func (c constants) value(e ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.Ident:
		return c.value(c[e.Name])
	case *ast.ParenExpr:
		return c.value(e.X)
	case *ast.BinaryExpr:
		switch x, y := c.value(e.X), c.value(e.Y); e.Op {
		case token.SHL:
			if by, ok := constant.Uint64Val(y); ok {
				return constant.Shift(x, e.Op, uint(by))
			}
		case token.ADD, token.SUB, token.MUL:
			return constant.BinaryOp(x, e.Op, y)
		}
	}
	return constant.MakeUnknown()
}

func withCommas(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

// inBytes uses the largest unit that gives a whole number.
func inBytes(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return withCommas(n) + " " + units[0]
}

func TestTheManualQuotesTheLimitsOfTheCode(t *testing.T) {
	r := readRepository(t, os.DirFS("../.."))
	for page, figures := range figures {
		for _, wrong := range r.wrongFigures(page, figures) {
			t.Errorf("%s lacks %s", page, wrong)
		}
	}
}

func TestAnOutdatedFigureIsFound(t *testing.T) {
	r := repository{"a.md": "It takes 4,160\nKiB in 1,024 parts.", "p/p.go": "package p\nconst (a = b + 64<<10; b = 4 << 20; parts = 2 * 1024)"}
	got := r.wrongFigures("a.md", []figure{{"takes {size}", "p", "a"}, {"in {n} parts", "p", "parts"}, {"{n}", "p", "gone"}})
	if want := []string{`"in 2,048 parts" for p.parts`, "p.gone is no integer constant of that package alone"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
