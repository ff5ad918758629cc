package archtest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	fencedCode  = regexp.MustCompile("(?ms)^```.*?^```")
	inlineCode  = regexp.MustCompile("`([^`\n]+)`")
	linkTarget  = regexp.MustCompile(`\]\(([^):\s]+)\)`) // without a colon, so no URLs
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	pagePath    = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// repository maps each path to its text. Only pages, Go files and deployment
// files are read; other paths map to "".
type repository map[string]string

func readRepository(t *testing.T, root fs.FS) repository {
	t.Helper()
	r := repository{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() && (name[0] == '.' || entry.Name() == "node_modules" || slices.Contains([]string{"bin", "bench", "data", "dist"}, name)) {
			return fs.SkipDir
		}
		var text []byte
		if slices.Contains([]string{".md", ".go", ".yml", ".env"}, path.Ext(name)) {
			text, err = fs.ReadFile(root, name)
		}
		r[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// resolves reports whether the file exists and, given an anchor, has that heading.
func (r repository) resolves(target string, anchors map[string][]string) bool {
	file, anchor, _ := strings.Cut(target, "#")
	text, exists := r[file]
	if anchor == "" {
		return exists
	}
	if anchors[file] == nil {
		for _, m := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(text, ""), -1) {
			anchors[file] = append(anchors[file], strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
		}
	}
	return slices.Contains(anchors[file], anchor)
}

// links returns the relative links of a page, or the pages that another file
// names, as paths from the root.
func (r repository) links(name string) (targets []string) {
	if path.Ext(name) != ".md" {
		for line := range strings.Lines(r[name]) {
			if strings.Contains(line, "docs/") { // the expression alone would take seconds
				targets = append(targets, pagePath.FindAllString(line, -1)...)
			}
		}
		return targets
	}
	prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(r[name], ""), "")
	for _, m := range linkTarget.FindAllStringSubmatch(prose, -1) {
		if m[1][0] == '#' {
			targets = append(targets, name+m[1])
		} else {
			targets = append(targets, path.Join(path.Dir(name), m[1]))
		}
	}
	return targets
}

func (r repository) brokenLinks() (broken []string) {
	anchors := map[string][]string{} // of the pages read so far
	for name := range r {
		if strings.HasSuffix(name, "_test.go") {
			continue // tests may invent pages
		}
		for _, target := range r.links(name) {
			if !r.resolves(target, anchors) {
				broken = append(broken, name+": "+target)
			}
		}
	}
	slices.Sort(broken)
	return broken
}

func TestDocLinksResolve(t *testing.T) {
	r := readRepository(t, os.DirFS("../.."))
	if len(r.links("README.md")) == 0 {
		t.Fatal("found no links in README.md")
	}
	for _, link := range r.brokenLinks() {
		t.Errorf("%s does not exist", link)
	}
}

func TestPlantedBrokenLinksAreFound(t *testing.T) {
	got := readRepository(t, fstest.MapFS{
		"README.md": {Data: []byte("[a](docs/a.md#1-the-logs-size) [b](docs/b.md) [c](docs) [d](https://example.org) `f[T](x)`")},
		"docs/a.md": {Data: []byte("## 1. The `log`'s size\n```\n# comment\n```\n[a](#comment) [b](../README.md) [c](#1-the-logs-size)")},
		"pd/a.go":   {Data: []byte("// See docs/a.md and docs/c.md.")},
	}).brokenLinks()
	want := []string{"README.md: docs/b.md", "docs/a.md: docs/a.md#comment", "pd/a.go: docs/c.md"}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
