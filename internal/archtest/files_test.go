package archtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	gomodule "golang.org/x/mod/module"
)

// Git keeps every version of a file, and each clone downloads them all.
const (
	maxFileBytes = 1 << 20
	// maxGeneratedBytes applies to stored clusters, and to the code of a proto file, whose versions Git packs well.
	maxGeneratedBytes = 2 << 20
	storedClusters    = "tools/lab/e2e/testdata/stored"
)

// One bad name makes `go get` refuse the whole module, and stops a checkout on Windows.
func TestEveryTrackedFileCanBeDownloaded(t *testing.T) {
	if _, err := os.Stat("../../.git"); err != nil {
		t.Skip("needs a git checkout")
	}
	list := exec.Command("git", "-C", "../..", "ls-files", "-z")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range checkFiles(os.DirFS("../.."), strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")) {
		t.Error(v)
	}
}

func TestBadNamesAndLargeFilesAreFound(t *testing.T) {
	large := &fstest.MapFile{Data: make([]byte, maxFileBytes+1)}
	files := fstest.MapFS{"large": large, storedClusters + "/large": large, "link": {Mode: fs.ModeSymlink}}
	for names, want := range map[string]string{
		"a/b.go a/c.go .ci/run":   "[]",
		storedClusters + "/large": "[]",
		"tools/deps/go.*":         "invalid char '*'",
		"a:b":                     "invalid char ':'",
		"shard/aux.go":            "on Windows",
		"notes./a":                "trailing dot",
		"docs/a Docs/b":           "only in case",
		"large":                   "more than",
		"link":                    "not a regular file",
	} {
		if got := fmt.Sprint(checkFiles(files, strings.Fields(names))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", names, got, want)
		}
	}
}

// checkFiles applies Go's rules for the names in a module, which include those of Windows and macOS.
func checkFiles(files fs.FS, names []string) (found []Violation) {
	spellings := map[string]string{}
	for _, name := range names {
		if err := errors.Join(gomodule.CheckFilePath(name), checkKindAndSize(files, name)); err != nil {
			found = append(found, Violation{name, err.Error()})
		}
		for part := name; part != "."; part = path.Dir(part) {
			if other, ok := spellings[strings.ToLower(part)]; ok && other != part {
				found = append(found, Violation{part, "differs only in case from " + other})
			}
			spellings[strings.ToLower(part)] = part
		}
	}
	return found
}

func checkKindAndSize(files fs.FS, name string) error {
	limit := int64(maxFileBytes)
	if path.Dir(name) == storedClusters || strings.HasSuffix(name, ".pb.go") {
		limit = maxGeneratedBytes
	}
	switch info, err := fs.Lstat(files, name); {
	case errors.Is(err, fs.ErrNotExist): // Its deletion is not staged yet.
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errors.New("is not a regular file, so Go leaves it out of the module")
	case info.Size() > limit:
		return fmt.Errorf("has %d bytes, more than %d: shrink it, or generate it when it is needed", info.Size(), limit)
	}
	return nil
}
