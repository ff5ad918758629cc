package backup

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const librariesOfCache, librariesOfSpreadCache = "{__ns:cache__}__functions__", "__ns:cache__:__functions__"

var (
	keysOfCache = []string{"{__ns:cache__}0:k", librariesOfCache + "x", "{__ns:cache__}15:k", "__ns:cache__:0:k"}
	otherKeys   = []string{"__ns:cache2__:0:k", "__ns:cach__:0:k", "a", "{__ns:cache2__}0:k", "~", librariesOfCache, librariesOfSpreadCache}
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
	follow(Excluded{"cache"}, otherKeys)
	if first := follow(Excluded{"cache"}, otherKeys); first.BrokenBy != "" {
		t.Errorf("the same namespaces have ended the chain: %s", first.BrokenBy)
	}
	if first := follow(nil, keysOfCache, otherKeys); !strings.Contains(first.BrokenBy, "--exclude-namespace") {
		t.Errorf("the first delta with all namespaces is %+v", first)
	}
	logged = ""
	follow(Excluded{"cache"}, otherKeys)
	if !strings.Contains(logged, "leaves out namespace cache") {
		t.Errorf("the reload has logged %q", logged)
	}
}

// withoutLibraries hides all libraries and their changes from a backup process, which then writes what 1.0.0-rc.3 writes
// for an excluded namespace.
type withoutLibraries struct{ FollowSource }

func (s withoutLibraries) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error] {
	if functionkey.Is(r.Start) {
		return func(func(client.Record, error) bool) {}
	}
	return s.FollowSource.Scan(ctx, r)
}

func (s withoutLibraries) CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (*kvpb.CutChangesResponse, error) {
	page, err := s.FollowSource.CutChanges(ctx, token, after)
	if err == nil {
		page.Records = slices.DeleteFunc(page.Records, func(r *kvpb.Record) bool { return functionkey.Is(r.Key) })
	}
	return page, err
}

func TestLibrariesOfAnExcludedNamespaceReachAStandbyWhicheverReleaseBeganTheChain(t *testing.T) {
	x, libraries := newIdlePair(t), []string{librariesOfCache}
	standby, o := x.process(), FollowOptions{Options: Options{Excluded: Excluded{"cache"}}}
	// expect writes two deltas, because a standby does not load the newest.
	expect := func(f *backupProcess, want string) {
		t.Helper()
		first := x.step(f)
		x.step(f)
		x.must(x.catchUp(standby))
		restored, _, err := x.restore(first.Time)
		x.must(err)
		for name, kv := range map[string]*client.Client{"the restore": restored.Client, "the standby": x.target.Client} {
			all := stateOf(t, kv)
			if got, found := all[librariesOfCache]; found != (want != "") || !strings.HasSuffix(got, want) || len(all) > 1 {
				t.Fatalf("%s has %q, want only the libraries %q", name, all, want)
			}
		}
		if first.BrokenBy != "" {
			t.Fatalf("the chain has ended: %s", first.BrokenBy)
		}
	}
	x.putAll("unchanged since the base", libraries, keysOfCache)
	released := x.backupProcess(o)
	released.from, released.maintenance.from = withoutLibraries{x.Client}, withoutLibraries{x.Client}
	expect(released, "")

	current := x.backupProcess(o)
	expect(current, "unchanged since the base")
	x.putAll("replaced", libraries, keysOfCache)
	expect(current, "replaced")
	if idle := x.step(current); len(idle.Batches) > 0 {
		t.Errorf("a later delta repeats the libraries: %+v", idle.Batches)
	}

	// The released process takes over once more, and misses a deletion.
	_, err := x.Delete(t.Context(), []byte(librariesOfCache))
	x.must(err)
	current.from = withoutLibraries{x.Client}
	expect(current, "replaced")
	expect(x.backupProcess(o), "")
}
