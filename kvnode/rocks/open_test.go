package rocks_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestASecondProcessCannotOpenTheDatabase(t *testing.T) {
	dir := t.TempDir()
	c := start(t, holder, dir)
	if word, _, ok := c.said(t); !ok || word != "open" {
		t.Fatalf("the holder did not open the store: %q", word)
	}
	_, err := rocks.Open(small(dir))
	if !errors.Is(err, rocks.ErrLocked) {
		t.Fatalf("open: %v, want ErrLocked", err)
	}
	for _, want := range []string{dir, fmt.Sprintf("process %d", c.cmd.Process.Pid), "stop it"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not say %q: %v", want, err)
		}
	}
	c.kill()
	c.wait()
	closeEngine(t, open(t, small(dir)))
}

func TestASecondOpenInTheProcessFails(t *testing.T) {
	dir := t.TempDir()
	e := open(t, small(dir))
	defer closeEngine(t, e)
	for range 2 {
		if _, err := rocks.Open(small(dir)); !errors.Is(err, rocks.ErrLocked) {
			t.Fatalf("open: %v, want ErrLocked", err)
		}
	}
	put(t, e, engine.Local, "still", "writable")
}

func TestDamageIsReported(t *testing.T) {
	for name, damage := range map[string]func(dir string) error{
		"no CURRENT": func(dir string) error { return os.Remove(filepath.Join(dir, "CURRENT")) },
		"CURRENT names nothing": func(dir string) error {
			return os.WriteFile(filepath.Join(dir, "CURRENT"), []byte("nonsense\n"), 0o600)
		},
		"MANIFEST is rubbish": func(dir string) error { return rubbish(dir, "MANIFEST-*") },
		"table is rubbish":    func(dir string) error { return rubbish(dir, "*.sst") },
		"table is missing": func(dir string) error {
			return each(dir, "*.sst", os.Remove)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			e := open(t, small(dir))
			put(t, e, engine.Local, "k", "v")
			closeEngine(t, e)
			if err := damage(dir); err != nil {
				t.Fatal(err)
			}
			_, err := rocks.Open(small(dir))
			if !errors.Is(err, engine.ErrUnusable) || !strings.Contains(err.Error(), dir) {
				t.Fatalf("open: %v, want ErrUnusable and the directory", err)
			}
		})
	}
}

func rubbish(dir, pattern string) error {
	return each(dir, pattern, func(path string) error {
		return os.WriteFile(path, make([]byte, 4096), 0o600)
	})
}

func each(dir, pattern string, do func(path string) error) error {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err == nil && len(paths) == 0 {
		err = fmt.Errorf("no %s in %s", pattern, dir)
	}
	for _, p := range paths {
		err = errors.Join(err, do(p))
	}
	return err
}

func TestAFileInPlaceOfTheDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := rocks.Open(rocks.Config{Dir: path}); err == nil || !strings.Contains(err.Error(), path) {
		t.Fatalf("open: %v, want an error that names the path", err)
	}
}

func TestConfigIsChecked(t *testing.T) {
	for want, c := range map[string]rocks.Config{
		"no directory":   {},
		"families":       {Dir: "x", MaxFamilies: 5000},
		"write buffers":  {Dir: "x", DBWriteBufferBytes: 1 << 20},
		"spare families": {Dir: "x", SpareFamilies: -1},
	} {
		if _, err := rocks.Open(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("open: %v, want an error about %s", err, want)
		}
	}
}

func TestHealth(t *testing.T) {
	e := open(t, rocks.Config{Dir: t.TempDir()})
	s, err := e.CreateSpace()
	if err != nil {
		t.Fatal(err)
	}
	before := e.LatestSequence()
	for i := range 100 {
		put(t, e, s, fmt.Sprint("key", i), strings.Repeat("x", 1000))
	}
	if wrote := e.LatestSequence() - before; wrote != 100 {
		t.Errorf("the sequence rose by %d, want 100", wrote)
	}
	if stopped, rate := e.Stalled(); stopped || rate != 0 {
		t.Errorf("an idle store is stalled: %v, %d", stopped, rate)
	}
	view, err := e.View(s)
	if err != nil {
		t.Fatal(err)
	}
	if size := view.Size(); size.Keys != 100 || size.Bytes == 0 || size.HeldBytes < 100_000 {
		t.Errorf("size %+v, want 100 keys in 100 kB or more", size)
	}
	view.Release()
	if v := e.Version(); strings.Count(v, ".") != 2 {
		t.Errorf("version %q, want three numbers", v)
	}

	r := prometheus.NewPedanticRegistry()
	r.MustRegister(e.Collector())
	for name, want := range map[string]string{
		"keys": "100", "spaces": "1", "spare_families": "63", "write_stopped": "0",
	} {
		if got := gauge(t, r, "miruvor_rocksdb_"+name); got != want {
			t.Errorf("metric %s is %s, want %s", name, got, want)
		}
	}
	closeEngine(t, e)
	if got := gauge(t, r, "miruvor_rocksdb_spaces"); got != "missing" {
		t.Errorf("a closed engine yields metrics")
	}
}

func gauge(t *testing.T, r prometheus.Gatherer, name string) string {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return fmt.Sprint(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	return "missing"
}

func open(t *testing.T, c rocks.Config) *rocks.Engine {
	t.Helper()
	e, err := rocks.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func closeEngine(t *testing.T, e *rocks.Engine) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Error(err)
	}
}

func put(t *testing.T, e *rocks.Engine, s engine.Space, key, value string) {
	t.Helper()
	b := e.NewBatch()
	defer b.Release()
	b.Put(s, []byte(key), []byte(value))
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}
