package archtest

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	sourcePath = regexp.MustCompile(`^(deploy|internal|kvnode|pd|proto|router|scripts|shard|tools)/[\w./-]*$`)
	testName   = regexp.MustCompile(`^(Test|Benchmark|Fuzz)[A-Z]\w*$`)
	testFunc   = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`)
)

// missingNames lists the source paths and tests that a page names in backquotes
// and that do not exist. It skips patterns such as `pd/*` and `TestEndToEnd...`.
func (r repository) missingNames() (missing []string) {
	tests := map[string]bool{}
	for name, text := range r {
		if strings.HasSuffix(name, "_test.go") {
			for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
				tests[m[1]] = true
			}
		}
	}
	for page, text := range r {
		if path.Ext(page) != ".md" {
			continue
		}
		for _, m := range inlineCode.FindAllStringSubmatch(text, -1) {
			name := m[1]
			if (sourcePath.MatchString(name) && !r.resolves(path.Clean(name), map[string][]string{})) || (testName.MatchString(name) && !tests[name]) {
				missing = append(missing, page+": "+name)
			}
		}
	}
	slices.Sort(missing)
	return missing
}

func TestFilesAndTestsNamedInDocsExist(t *testing.T) {
	for _, name := range readRepository(t, os.DirFS("../..")).missingNames() {
		t.Errorf("%s does not exist: update the page", name)
	}
}

func TestPlantedMissingNamesAreFound(t *testing.T) {
	got := repository{
		"a.md":         "`pd/a_test.go`, `pd/b.go`, `pd/*`, `TestA`, `TestB`, `TestC...`",
		"pd/a_test.go": "func TestA(t *testing.T) {}\n// func TestB(",
	}.missingNames()
	if want := []string{"a.md: TestB", "a.md: pd/b.go"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

var goFileName = regexp.MustCompile(`[\s(]([a-z][\w/]*\.go)\b`)

// missingFiles lists the Go files that a package comment names and that no directory has.
func (r repository) missingFiles() (missing []string) {
	endings := map[string]bool{}
	for name := range r {
		for rest, more := name, true; more; _, rest, more = strings.Cut(rest, "/") {
			endings[rest] = true
		}
	}
	for name, text := range r {
		comment, _, _ := strings.Cut(text, "\npackage ")
		if path.Ext(name) != ".go" || !strings.HasPrefix(comment, "// Package ") {
			continue
		}
		for _, m := range goFileName.FindAllStringSubmatch(comment, -1) {
			if !endings[m[1]] {
				missing = append(missing, name+": "+m[1])
			}
		}
	}
	slices.Sort(missing)
	return missing
}

func TestFilesNamedInPackageCommentsExist(t *testing.T) {
	for _, name := range readRepository(t, os.DirFS("../..")).missingFiles() {
		t.Errorf("%s does not exist: update the comment", name)
	}
	planted := repository{"a/doc.go": "// Package a has b/here.go and gone.go.\npackage a\n", "x/b/here.go": ""}
	if got := planted.missingFiles(); !slices.Equal(got, []string{"a/doc.go: gone.go"}) {
		t.Errorf("found %q in a planted comment", got)
	}
}
