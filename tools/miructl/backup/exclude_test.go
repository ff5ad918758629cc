package backup

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var (
	keysOfCache = []string{"{__ns:cache__}0:k", "{__ns:cache__}15:k", "__ns:cache__:0:k"}
	otherKeys   = []string{"__ns:cache2__:0:k", "__ns:cach__:0:k", "a", "{__ns:cache2__}0:k", "~"}
)

func (x *followed) putAll(value string, keys ...[]string) {
	x.t.Helper()
	for _, key := range slices.Concat(keys...) {
		if _, err := x.Put(x.t.Context(), []byte(key), []byte(value)); err != nil {
			x.t.Fatal(err)
		}
	}
}

func expectKeys(t *testing.T, kv *client.Client, keys ...[]string) {
	t.Helper()
	got, want := slices.Sorted(maps.Keys(stateOf(t, kv))), slices.Sorted(slices.Values(slices.Concat(keys...)))
	if !slices.Equal(got, want) {
		t.Fatalf("the cluster has the keys %q, and should have %q", got, want)
	}
}

func TestABackupLeavesOutExcludedNamespaces(t *testing.T) {
	x := newFollowed(t)
	x.putAll("v", keysOfCache, otherKeys)
	o := Options{Excluded: Excluded{"cache"}, Cut: CutOptions{From: x.Client, Required: true}}
	if _, err := Create(t.Context(), x.Client, x.at, o, new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	m, err := ReadManifest(t.Context(), x.at)
	if err != nil || m.Format != formatExcluding || !slices.Equal(m.Excluded, o.Excluded) {
		t.Fatalf("the manifest is %+v: %v", m, err)
	}
	to := clustertest.New(t)
	if _, err := Restore(t.Context(), To(to.Client), m.In(x.at), RestoreOptions{}, new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	expectKeys(t, to.Client, otherKeys)
}

// Deltas of a namespace would not fit a base that lacks it.
func TestOtherExcludedNamespacesBeginANewChainThatAStandbyLoads(t *testing.T) {
	x := newIdlePair(t)
	standby := x.process()
	var logged string
	standby.options.Log = func(message string) { logged += message }
	follow := func(excluded Excluded, keys ...[]string) *Delta {
		t.Helper()
		f := x.backupProcess(FollowOptions{Options: Options{Excluded: excluded}})
		x.putAll("in the base", keysOfCache, otherKeys)
		first := x.step(f)
		x.putAll("in a delta", keysOfCache, otherKeys)
		x.step(f)
		last := x.step(f)
		restored, _, err := x.restore(last.Time)
		x.must(err)
		expectKeys(t, restored.Client, keys...)
		x.must(x.catchUp(standby))
		expectKeys(t, x.target.Client, keys...)
		if lacks, err := standby.Excluded(t.Context()); err != nil || !slices.Equal(lacks, excluded) {
			t.Errorf("the standby says that it lacks %q: %v", lacks, err)
		}
		return first
	}
	if first := follow(Excluded{"cache"}, otherKeys); first.Format != deltaFormatExcluding {
		t.Errorf("a follower of an older release would go on from a delta of format %d", first.Format)
	}
	if first := follow(Excluded{"cache"}, otherKeys); first.BrokenBy != "" {
		t.Errorf("the same namespaces have ended the chain: %s", first.BrokenBy)
	}
	if first := follow(nil, keysOfCache, otherKeys); !strings.Contains(first.BrokenBy, "--exclude-namespace") || first.Format != deltaFormat {
		t.Errorf("the first delta with all namespaces is %+v", first)
	}
	logged = ""
	follow(Excluded{"cache"}, otherKeys)
	if !strings.Contains(logged, "leaves out namespace cache") {
		t.Errorf("the reload has logged %q", logged)
	}
}
