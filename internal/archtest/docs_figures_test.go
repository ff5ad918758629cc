package archtest

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// figuresFile lists the phrases of the manual that quote the code, and explains its format.
const figuresFile = "testdata/figures.txt"

// wrongFigures lists the phrases of a table that their pages lack.
func (r repository) wrongFigures(table string) (wrong []string) {
	code := codeValues{r, map[string]constants{}}
	var page, text string
	for line := range strings.Lines(table) {
		words := strings.Fields(line)
		if len(words) == 0 || line[0] == '#' {
			continue
		}
		if len(words) == 1 {
			page, text = words[0], strings.Join(strings.Fields(r[words[0]]), " ")
			continue
		}
		source, phrase := words[0], strings.Join(words[1:], " ")
		switch n, ok := code.product(source); {
		case !ok:
			wrong = append(wrong, fmt.Sprintf("%s: the code has no integer %s", page, source))
		case !quotes(text, phrase, n):
			wrong = append(wrong, fmt.Sprintf("%s lacks %q for %s", page, spellings(phrase, n)[0], source))
		}
	}
	return wrong
}

// quotes reports whether the text has the phrase as whole words, so that "15 s" does not pass for "5 s".
func quotes(text, phrase string, n int64) bool {
	return slices.ContainsFunc(spellings(phrase, n), func(want string) bool {
		return strings.Contains(text, want) && regexp.MustCompile(`(^|[^\d.,])`+regexp.QuoteMeta(want)+`($|[^\w.,]|[.,]\D|[.,]$)`).MatchString(text)
	})
}

// spellings fills in the phrase in each way in which the manual may write n.
func spellings(phrase string, n int64) (all []string) {
	phrase = strings.NewReplacer("{n}", withCommas(n), "{size}", inBytes(n)).Replace(phrase)
	d := time.Duration(n)
	all = append(all, strings.ReplaceAll(phrase, "{time}", d.String()))
	for _, unit := range []struct {
		length time.Duration
		one    string
		names  []string
	}{
		{time.Millisecond, "1 ms", []string{" ms"}},
		{time.Second, "a second", []string{" s", " seconds"}},
		{time.Minute, "a minute", []string{" min", " minutes"}},
		{time.Hour, "an hour", []string{"h", " h", " hours"}},
		{24 * time.Hour, "a day", []string{" days"}},
	} {
		if d == unit.length {
			all = append(all, strings.ReplaceAll(phrase, "{time}", unit.one))
		}
		for _, name := range unit.names {
			all = append(all, strings.ReplaceAll(phrase, "{time}", fmt.Sprint(float64(d)/float64(unit.length))+name))
		}
	}
	return all
}

func withCommas(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

// inBytes uses the largest unit that gives a whole number, or a half.
func inBytes(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	if len(units) > 1 && n > 1024 && n%1024 == 512 {
		return withCommas(n/1024) + ".5 " + units[1]
	}
	return withCommas(n) + " " + units[0]
}

// codeValues finds the values of the sources in [figuresFile]. Durations are nanoseconds.
type codeValues struct {
	repository
	parsed map[string]constants
}

func (c codeValues) product(source string) (int64, bool) {
	product := int64(1)
	for factor := range strings.SplitSeq(source, "*") {
		n, ok := c.factor(factor)
		if !ok {
			return 0, false
		}
		product *= n
	}
	return product, true
}

func (c codeValues) factor(source string) (int64, bool) {
	if n, err := strconv.ParseInt(source, 10, 64); err == nil {
		return n, true
	}
	place, name, inCode := strings.Cut(source, ":")
	if !inCode {
		return c.generatedDefault(source)
	}
	if c.parsed[place] == nil {
		c.parsed[place] = c.constantsOf(place)
	}
	n, ok := constant.Int64Val(constant.ToInt(c.parsed[place].value(ast.NewIdent(name))))
	if strings.HasSuffix(name, "Ms") {
		n *= int64(time.Millisecond)
	}
	return n, ok
}

// generatedDefault reads the default of a daemon's flag or of a setting from the pages that the binaries generate.
func (r repository) generatedDefault(name string) (int64, bool) {
	row := regexp.MustCompile("(?m)^\\| `" + regexp.QuoteMeta(name) + "( \\w+)?` \\| (\\S+) \\|")
	cells := row.FindStringSubmatch(r["docs/reference/flags.md"] + r["docs/reference/settings.md"])
	if cells == nil {
		return 0, false
	}
	if d, err := time.ParseDuration(cells[2]); err == nil {
		return int64(d), true
	}
	digits, inGiB := strings.CutSuffix(cells[2], "GiB")
	n, err := strconv.ParseInt(digits, 10, 64)
	if inGiB {
		n <<= 30
	}
	return n, err == nil
}

// constants maps the names of constants and defaults to their expressions. They come from the source, so that the
// test sees unexported ones too.
type constants map[string]ast.Expr

// constantsOf reads a package, or one file.
func (r repository) constantsOf(place string) constants {
	c := constants{}
	for name, text := range r {
		if (path.Dir(name) != place && name != place) || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, _ := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.GenDecl:
				c.addConstants(node)
			case *ast.CallExpr:
				c.addDefault(node)
			}
		}
	}
	return c
}

func (c constants) addConstants(decl *ast.GenDecl) {
	if decl.Tok != token.CONST {
		return
	}
	for _, spec := range decl.Specs {
		spec := spec.(*ast.ValueSpec)
		for i, value := range spec.Values {
			c.add(spec.Names[i].Name, value)
		}
	}
}

// addDefault knows the calls cmp.Or(c.Name, value) and DurationVar(&d, "name", value, usage).
func (c constants) addDefault(call *ast.CallExpr) {
	function, ok := call.Fun.(*ast.SelectorExpr)
	switch {
	case ok && function.Sel.Name == "Or" && len(call.Args) == 2:
		if field, ok := call.Args[0].(*ast.SelectorExpr); ok {
			c.add(field.Sel.Name, call.Args[1])
		}
	case ok && strings.HasSuffix(function.Sel.Name, "Var") && len(call.Args) == 4:
		if name, ok := call.Args[1].(*ast.BasicLit); ok {
			c.add("--"+strings.Trim(name.Value, `"`), call.Args[2])
		}
	}
}

// add leaves a name without a value if it occurs twice, so that no result depends on the order of the files.
func (c constants) add(name string, value ast.Expr) {
	if _, twice := c[name]; twice {
		value = nil
	}
	c[name] = value
}

func (c constants) value(e ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.Ident:
		return c.value(c[e.Name])
	case *ast.SelectorExpr:
		units := map[string]time.Duration{"Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute, "Hour": time.Hour}
		if unit, ok := units[e.Sel.Name]; ok {
			return constant.MakeInt64(int64(unit))
		}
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

func TestTheManualQuotesTheFiguresOfTheCode(t *testing.T) {
	table, err := os.ReadFile(figuresFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, wrong := range readRepository(t, os.DirFS("../..")).wrongFigures(string(table)) {
		t.Errorf("%s: correct the page, or %s", wrong, figuresFile)
	}
}

func TestAnOutdatedFigureIsFound(t *testing.T) {
	r := repository{
		"a.md":                    "It takes 4,160\nKiB in 1,024 parts, for 15 s, a minute or 2.5 s, and at most 10 minutes.",
		"docs/reference/flags.md": "| `--retain TIME` | 10m0s | |\n| `--wait TIME` | 1m30s | |",
		"p/p.go": `package p
			const (a = b + 64<<10; b = 4 << 20; parts = 2 * 1024; one = 1; pause = 5 * time.Second; lifeMs = 60_000)
			func f() { c.Tick = cmp.Or(c.Tick, 50*time.Millisecond) }`,
	}
	got := r.wrongFigures(`a.md
		p:a takes {size}
		p:lifeMs {time} or
		50*p:Tick or {time},
		--retain at most {time}
		p:parts in {n} parts
		p:one in {n}
		p:pause {time}, a minute
		--wait at most {time}
		p:gone {n}`)
	want := []string{
		`a.md lacks "in 2,048 parts" for p:parts`,
		`a.md lacks "in 1" for p:one`,
		`a.md lacks "5s, a minute" for p:pause`,
		`a.md lacks "at most 1m30s" for --wait`,
		"a.md: the code has no integer p:gone",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
