package redislimit

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notAtALimit has parts of texts that sound like a refusal at a limit, and are none.
var notAtALimit = []string{
	`"the response has more than`, // the outcome is unknown
	"(proto-max-bulk-len)",        // Redis has this limit too
	"cannot have more than",       // a client's name, which no work depends on
}

// L15: package resp provokes each limit. This test covers new refusals, and those that take too much data to provoke.
func TestEveryRefusalForSizeOrLevelNamesItsLimit(t *testing.T) {
	named := 0
	for _, root := range []string{"kvnode", "router/internal", "router/routing", "shard", "internal/net"} {
		err := filepath.WalkDir("../../"+root, func(dir string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.IsDir() || strings.HasSuffix(dir, "test") {
				return err
			}
			p := readPackage(t, dir)
			for _, fault := range p.check() {
				t.Errorf("%s: name the limit with package redislimit", fault)
			}
			named += p.named
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if named < 50 {
		t.Errorf("found only %d refusals: has the way to write them changed?", named)
	}
}

func TestTheCheckOfTheSourcesFindsRefusalsWithoutALimit(t *testing.T) {
	for body, want := range map[string]int{
		`return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "no")`:                          1,
		`return refused(kvpb.Reason_REASON_UNIMPLEMENTED, 1, "it needs feature level 3")`: 1,
		`w.Fail(fmt.Sprintf("ERR it has more than %d bytes", 1))`:                         1,
		`return p.exceed(errors.New(errBig))`:                                             1,
		`w.Fail(err.Error())`:                                                             1,
		`return p.exceed(redislimit.Value.Errorf(errBig))`:                                0,
		`return limit.Mark(kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE, "no"))`:              0,
		`return d.Reason == kvpb.Reason_REASON_TOO_LARGE`:                                 0,
	} {
		p := newSources()
		p.add(t, "a.go", `package a; const errBig = "ERR it is too large"; func f() {`+body+`}`)
		if got := p.check(); len(got) != want {
			t.Errorf("%s: found %q", body, got)
		}
	}
}

// sources are the files of one package.
type sources struct {
	positions *token.FileSet
	files     []*ast.File
	texts     map[*ast.File]string
	// constants has the source of each constant.
	constants map[string]string
	// named counts the refusals that name their limit.
	named int
}

func newSources() *sources {
	return &sources{positions: token.NewFileSet(), texts: map[*ast.File]string{}, constants: map[string]string{}}
}

func readPackage(t *testing.T, dir string) *sources {
	p := newSources()
	paths, _ := filepath.Glob(dir + "/*.go")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(path, "_test.go") {
			p.add(t, path, string(text))
		}
	}
	return p
}

func (p *sources) add(t *testing.T, path, text string) {
	file, err := parser.ParseFile(p.positions, path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	p.files, p.texts[file] = append(p.files, file), text
	ast.Inspect(file, func(n ast.Node) bool {
		if d, ok := n.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, spec := range d.Specs {
				if v := spec.(*ast.ValueSpec); len(v.Values) == 1 {
					p.constants[v.Names[0].Name] = p.source(file, v.Values[0])
				}
			}
		}
		return true
	})
}

func (p *sources) source(file *ast.File, n ast.Node) string {
	return p.texts[file][n.Pos()-file.FileStart : n.End()-file.FileStart]
}

const limitWords = `(more than|at most|too (large|many|long|big)|exceed|the maximum|feature level)`

var (
	// namesLimit matches the beginning of a call that gives its arguments a limit.
	namesLimit = regexp.MustCompile(`^((redislimit\.\w+|limit)\.(Errorf|Wrap|Detail|Mark)\(|[\w.]+\((redislimit\.[A-Z]\w*|limit),|onReason\()`)
	redisText  = regexp.MustCompile(`^"ERR .*` + limitWords)
	detailCall = regexp.MustCompile(`(?s)^[\w.]+\(kvpb\.Reason_REASON_(TOO_LARGE,|(UNIMPLEMENTED|CROSS_SHARD),.*feature level)`)
	losesLimit = regexp.MustCompile(`^[\w.]*Fails?\([\w.]*(err|Err)\w*\.Error\(\)\)$`)
)

// check returns the places of the refusals that name no limit.
func (p *sources) check() (faults []string) {
	for _, file := range p.files {
		var namedUntil token.Pos
		ast.Inspect(file, func(n ast.Node) bool {
			text := ""
			switch n := n.(type) {
			case *ast.GenDecl:
				return n.Tok != token.CONST
			case *ast.Ident:
				text = p.constants[n.Name]
			case *ast.BasicLit, *ast.CallExpr:
				text = p.source(file, n)
			}
			switch {
			case text == "", n.Pos() < namedUntil:
			case namesLimit.MatchString(text):
				namedUntil = n.End()
				p.named++
			case slices.ContainsFunc(notAtALimit, func(s string) bool { return strings.Contains(text, s) }):
			case redisText.MatchString(text), detailCall.MatchString(text), losesLimit.MatchString(text):
				faults = append(faults, p.positions.Position(n.Pos()).String()+": "+text[:min(len(text), 100)])
			}
			return true
		})
	}
	return faults
}
