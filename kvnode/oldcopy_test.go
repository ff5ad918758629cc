package kvnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

func TestOnePeerStopsOnlyAStoreThatIsStarting(t *testing.T) {
	const boot = 4
	stale := func(seen uint64, mutual bool) *transport.Refused {
		return &transport.Refused{Reason: peerpb.Refusal_REFUSAL_STALE_BOOT, OldCopy: &metapb.OldCopy{SeenBoot: seen}, Mutual: mutual}
	}
	provisional := stale(boot, false)
	provisional.OldCopy.Provisional = true
	tooOld := &transport.Refused{Reason: peerpb.Refusal_REFUSAL_TOO_OLD}
	for name, c := range map[string]struct {
		served          time.Duration
		refusal         *transport.Refused
		refusing, peers int
		stops           bool
	}{
		"starting":                          {time.Second, stale(5, false), 1, 2, true},
		"starting, and the peer is a copy":  {time.Second, stale(5, true), 1, 2, false},
		"starting below the level":          {time.Second, tooOld, 1, 2, true},
		"starting, refused provisionally":   {time.Second, provisional, 2, 2, false},
		"serving":                           {time.Minute, stale(5, false), 1, 2, false},
		"serving with one peer":             {time.Minute, stale(5, false), 1, 1, false},
		"serving below the peer's level":    {time.Minute, tooOld, 1, 2, false},
		"refused by half":                   {time.Minute, stale(5, false), 2, 4, false},
		"refused by most":                   {time.Minute, stale(5, false), 2, 2, true},
		"refused by most, which are copies": {time.Minute, stale(5, true), 2, 2, false},
		"reverted with its memory":          {time.Minute, stale(boot, false), 1, 2, true},
	} {
		var p peerRefusals
		now, stops := time.Now(), false
		p.noteServing(now.Add(-c.served))
		for peer := range c.refusing {
			stops = p.mustStop(ident.StoreID(peer+2), c.refusal, boot, c.peers, now)
		}
		if stops != c.stops {
			t.Errorf("%s: the store stops: %v", name, stops)
		}
		if len(p.problems(now)) != 1 || len(p.problems(now.Add(time.Minute))) != 0 {
			t.Errorf("%s: the conflict must be reported until the peer falls silent", name)
		}
	}
}

func TestABootIsUncontestedOnceEveryWitnessHasAnswered(t *testing.T) {
	n, now := &Node{admitted: make(chan struct{})}, time.Now()
	refusal := func(provisional bool) *transport.Refused {
		return &transport.Refused{Reason: peerpb.Refusal_REFUSAL_STALE_BOOT, OldCopy: &metapb.OldCopy{Provisional: provisional}}
	}
	expect := func(when string, want bool) {
		t.Helper()
		if got := n.uncontested(); got != want {
			t.Errorf("%s: uncontested is %v", when, got)
		}
	}
	expect("without the placement driver", false)
	close(n.admitted)
	n.refusals.setWitnesses([]*metapb.Store{{Id: 1}, {Id: 2}, {Id: 3}, {Id: 4, State: metapb.StoreState_STORE_STATE_REMOVED}}, 1)
	n.refusals.mustStop(2, refusal(true), 4, 3, now)
	expect("while store 3 is silent", false)
	if todo := n.refusals.problems(now)[0].Todo; !strings.Contains(todo, "start store 3") {
		t.Errorf("the remedy is %q", todo)
	}
	n.refusals.mustStop(3, refusal(false), 4, 3, now)
	expect("while store 3 refuses", false)
	n.refusals.mustStop(3, nil, 4, 3, now)
	expect("once store 3 accepts", true)
}

func TestAWitnessRemembersOnlyWhatItHasSavedItself(t *testing.T) {
	file := witnessFile{filepath.Join(t.TempDir(), "witnessed"), "here"}
	content := file.encode(map[ident.StoreID]*metapb.BootMark{2: {Boot: 3, Nonce: 7, Sequence: 100}})
	remembered := func(f witnessFile, boot uint64) uint64 {
		os.WriteFile(f.path, content, 0o600)
		mark := &metapb.BootMark{Boot: boot, Nonce: 7, Sequence: 5}
		f.addTo(map[ident.StoreID]*metapb.BootMark{2: mark})
		return mark.Sequence
	}
	same, later, clone := remembered(file, 3), remembered(file, 4), remembered(witnessFile{file.path, "away"}, 3)
	content[len(content)-6]++
	if damaged := remembered(file, 3); same != 100 || later != 5 || clone != 5 || damaged != 5 {
		t.Errorf("the same boot has %d, a later one %d, a clone %d, a damaged file %d", same, later, clone, damaged)
	}
}

func TestACloneBesideItsOriginalHasItsOwnLog(t *testing.T) {
	original, clone, renamed := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "renamed")
	suffix := func(dir string) string {
		s, err := dataDir(dir).logSuffix()
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	dataDir(original).writeOwner(dirOwner{Cluster: 1, Store: 1, Directory: "d"})
	suffix(original)
	os.CopyFS(clone, os.DirFS(original))
	first := suffix(clone)
	os.Rename(original, renamed)
	if first == "" || suffix(clone) != first || suffix(renamed) != "" {
		t.Errorf("the clone has %q and then %q, the renamed original %q", first, suffix(clone), suffix(renamed))
	}
}
