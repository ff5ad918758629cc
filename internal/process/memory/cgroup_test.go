package memory

import (
	"testing"
	"testing/fstest"
)

func TestTheLowestMemoryHighOfAllAncestorsCounts(t *testing.T) {
	for cgroups, want := range map[string]uint64{
		"0::/slice/low\n": 100, "1:cpu:/a\n0::/slice/high\n": 200, "0::/slice/unlimited\n": 200, "0::/\n": 0, "4:memory:/slice\n": 0,
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":                          {Data: []byte(cgroups)},
			"sys/fs/cgroup/slice/memory.high":           {Data: []byte("200\n")},
			"sys/fs/cgroup/slice/low/memory.high":       {Data: []byte("100\n")},
			"sys/fs/cgroup/slice/high/memory.high":      {Data: []byte("300\n")},
			"sys/fs/cgroup/slice/unlimited/memory.high": {Data: []byte("max\n")},
		}
		if got := throttledAbove(root); got != want {
			t.Errorf("%q: got %d, want %d", cgroups, got, want)
		}
	}
}

func TestProcessesUnderOneLimitNameTheSameCgroup(t *testing.T) {
	for _, c := range []struct {
		cgroups string
		limit   Size
		want    string
	}{
		{"0::/slice/a\n", 2 * MiB, "/slice"},
		{"0::/slice/b\n", 2 * MiB, "/slice"},
		{"0::/slice/low\n", MiB, "/slice/low"},
		{"0::/other\n", 3 * MiB, "/"},
		{"4:memory:/docker/a\n0::/\n", MiB, "/docker/a"},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":                    {Data: []byte(c.cgroups)},
			"sys/fs/cgroup/memory.max":            {Data: []byte("3145728\n")},
			"sys/fs/cgroup/slice/memory.max":      {Data: []byte("2097152\n")},
			"sys/fs/cgroup/slice/b/memory.max":    {Data: []byte("2097152\n")},
			"sys/fs/cgroup/slice/low/memory.high": {Data: []byte("1048576\n")},
		}
		if got := limitingCgroup(root, c.limit); got != c.want {
			t.Errorf("%q: got %q, want %q", c.cgroups, got, c.want)
		}
	}
}
