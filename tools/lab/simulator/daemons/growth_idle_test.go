package daemons

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// idle leaves the cluster alone. It returns the number of messages of each kind, the number of goroutines of each task
// that lived throughout, and the work.
func (s *scene) idle() map[string]bill {
	time.Sleep(idleTime / 3) // in virtual time, until the shards are quiesced
	before := tasksByGoroutine()
	spent, kinds := s.spend(func() { time.Sleep(idleTime) }) // in virtual time
	bills := map[string]bill{idleWork: {work: spent[work]}}
	for kind, n := range kinds {
		bills[kind] = bill{messages: n}
	}
	for id, task := range tasksByGoroutine() {
		if before[id] != "" {
			bills[task] = bill{goroutines: bills[task][goroutines] + 1}
		}
	}
	return bills
}

var (
	productFrame = regexp.MustCompile(`(?m)^github\.com/miruvor/miruvor/(?:internal|kvnode|pd|router)(\S*)\(.*\)$`)
	closureName  = regexp.MustCompile(`(\.(func|gowrap)\d|-range|-fm).*`)
)

// tasksByGoroutine names each goroutine of the daemons by its outermost function that has a name, such as "watch.Hub.Run".
func tasksByGoroutine() map[string]string {
	dump := make([]byte, 64<<20)
	synctest.Wait() // A goroutine that helps the garbage collector is outside its bubble meanwhile.
	tasks := map[string]string{}
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		id, _, _ := strings.Cut(stack, "[")
		for _, frame := range productFrame.FindAllString(stack, -1) {
			if strings.Contains(frame, "/testutil/") {
				continue
			}
			name := frame[:strings.LastIndexByte(frame, '(')]
			name = strings.NewReplacer("(*", "", ")", "", "[...]", "").Replace(name[strings.LastIndexByte(name, '/')+1:])
			if tasks[id] == "" || !closureName.MatchString(name) {
				tasks[id] = closureName.ReplaceAllString(name, "")
			}
		}
		if header, _, _ := strings.Cut(stack, "\n"); !strings.Contains(header, "synctest bubble") {
			delete(tasks, id)
		}
	}
	return tasks
}

// A ticker may belong to a feature that simulated daemons lack, or to a goroutine that has a row for another reason.
func TestEveryTickerHasARow(t *testing.T) {
	var listed []string
	for _, r := range slices.Concat(idleRows(), otherTickers) {
		listed = append(listed, strings.Fields(r.of)...)
	}
	found := functionsWithTickers(t)
	for _, name := range found {
		if !slices.Contains(listed, name) {
			t.Errorf("%s has a ticker, but no row: add one to %s", name, idleTable)
		}
	}
	for _, r := range otherTickers {
		for name := range strings.FieldsSeq(r.of) {
			if !slices.Contains(found, name) {
				t.Errorf("%s has no ticker: remove it from %s", name, idleTable)
			}
		}
	}
}

func functionsWithTickers(t *testing.T) (names []string) {
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "node_modules") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, declaration := range file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && hasTicker(f) {
				name := file.Name.Name + "."
				if f.Recv != nil {
					name += strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "."
				}
				names = append(names, name+f.Name.Name)
			}
		}
		return nil
	}
	for _, folder := range []string{"internal", "kvnode", "pd", "router"} {
		if err := filepath.WalkDir("../../../../"+folder, visit); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func hasTicker(f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f) {
		if name, ok := node.(*ast.SelectorExpr); ok && slices.Contains([]string{"time.Tick", "time.NewTicker"}, types.ExprString(name)) {
			return true
		}
	}
	return false
}
