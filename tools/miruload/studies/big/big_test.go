package big

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// The rate is that of the last ten seconds, and ends with the load.
func TestTheRateOfTheLoadOverTime(t *testing.T) {
	var seen []sample
	for s := range 60 {
		loaded := uint64(min(s, 30)) * 1000 // 1,000 keys a second for half a minute
		seen = append(seen, sample{at: time.Duration(s) * time.Second, loaded: loaded, stores: []int64{1 << 20, 2 << 20}, disk: int64(loaded)})
	}
	rate := charts(seen)[0].Lines[0].Points
	if first := rate[0]; first.X != 1 || first.Y != 1000 {
		t.Errorf("begins with %+v", first)
	}
	if middle := rate[20]; middle.Y != 1000 {
		t.Errorf("half way %+v", middle)
	}
	if last := rate[len(rate)-1]; last.X > 40 {
		t.Errorf("goes on with %+v, though the load ended at 30 s", last)
	}
	if keys := charts(seen)[3].Lines[0].Points; len(keys) != 31 || keys[30].X != 30_000 || keys[30].Y != 2 {
		t.Errorf("memory by keys: %+v", keys)
	}
}

func TestDirectorySizeAndPageCacheEviction(t *testing.T) {
	dir := t.TempDir()
	for name, size := range map[string]int{"a": 1000, "below/b": 500} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if sum := usage.BytesBelow(dir); sum != 1500 {
		t.Errorf("%d bytes", sum)
	}
	if err := dropPageCache(dir); err != nil {
		t.Error(err)
	}
	if sum := usage.BytesBelow(filepath.Join(dir, "none")); sum != 0 {
		t.Errorf("a directory that is not there holds %d bytes", sum)
	}
}
