package schedule

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	gib        = 1 << 30
	testWindow = 20 * time.Second
)

// splitModel has three stores with shards of the given sizes, and splits automatically.
func splitModel(sizes ...uint64) *model {
	m := newModel(3, 0)
	m.rules.SplitAutoOff, m.rules.SplitWindow, m.bytesPerTick = false, testWindow, gib
	for _, bytes := range sizes {
		m.addShard(bytes, 1, 2, 3)
	}
	return m
}

// oneLarge has enough shards for its stores, of which the first is above split.bytes.
func oneLarge() *model {
	return splitModel(append([]uint64{10 * gib}, slices.Repeat([]uint64{1 << 20}, 11)...)...)
}

func (m *model) runFor(d time.Duration) {
	for range int(d.Seconds()) {
		m.tick()
	}
}

func (m *model) whySplit() string {
	note, _ := WhyShard(m.input(m.paint()), m.shards[0].ID)
	note.Remarks = slices.DeleteFunc(note.Remarks, func(r Remark) bool { return r.Scheduler != SplitScheduler })
	return note.String()
}

func (m *model) splitNotices() (kinds string) {
	for _, issue := range Issues(m.input(m.paint())) {
		if issue.Notice {
			kinds += issue.Kind
		}
	}
	return kinds
}

func TestThreeMoreStoresGetTheirShareOfTwoLargeShards(t *testing.T) {
	m := splitModel(20*gib, 20*gib)
	settle(t, m)
	if len(m.shards) != 12 {
		t.Fatalf("three stores have %d shards, want 12", len(m.shards))
	}
	for range 3 {
		m.join(nil)
	}
	settle(t, m)
	m.full(t, 3)
	m.expectShares(t, 24)
}

func TestStoresThatJoinDuringSplitsGetTheirShare(t *testing.T) {
	for _, after := range []time.Duration{0, 25 * time.Second, 70 * time.Second} {
		m := splitModel(20*gib, 20*gib)
		m.runFor(after)
		for range 3 {
			m.join(nil)
		}
		settle(t, m)
		m.expectShares(t, 24)
	}
}

// expectShares asserts the number of shards, that each store has its share of the bytes within a tenth,
// and that no attempt was in vain.
func (m *model) expectShares(t *testing.T, shards int) {
	t.Helper()
	if len(m.shards) != shards || len(m.attempts) != shards-2 {
		t.Errorf("%d attempts made %d shards, want %d", len(m.attempts), len(m.shards), shards)
	}
	mib := make([]int, len(m.stores))
	for _, sh := range m.shards {
		for _, p := range sh.Peers {
			mib[p.Store()-1] += int(sh.Bytes >> 20)
		}
	}
	if mean := sum(mib) / len(mib); !within(mib, mean/5) || !within(m.leaders(), 1) {
		t.Errorf("MiB %v, replicas %v, leaders %v", mib, m.replicas(), m.leaders())
	}
}

func TestRepairComesBeforeSplits(t *testing.T) {
	m := splitModel(20*gib, 20*gib)
	m.join(nil)
	m.rules.SplitAutoOff = true
	settle(t, m)
	m.rules.SplitAutoOff = false
	m.runFor(5 * time.Second)
	i := slices.IndexFunc(m.shards, func(sh *mShard) bool { return sh.Split.Running })
	if i < 0 {
		t.Fatal("no split is running")
	}
	m.kill(m.shards[i].hosts[0])
	m.rest(t, 120)
	m.full(t, 3)
	if len(m.shards) != 12 {
		t.Errorf("the three remaining stores have %d shards, want 12", len(m.shards))
	}
}

func TestALargeShardSplitsUnlessSomethingStandsAgainstIt(t *testing.T) {
	for name, c := range map[string]struct {
		arrange     func(*model)
		why, notice string
	}{
		"nothing":         {arrange: func(*model) {}},
		"rare scans":      {arrange: func(m *model) { m.firstPages, m.shards[1].Heat = 150, 4000 }},
		"scans when idle": {arrange: func(m *model) { m.firstPages = 16 }},

		"off":           {func(m *model) { m.rules.SplitAutoOff = true }, "split.auto is off", pdpb.NoticeSplitOff},
		"paused":        {func(m *model) { m.paused = []string{SplitScheduler} }, "is paused", ""},
		"a new driver":  {func(m *model) { m.rules.SplitWindow = time.Hour }, "observes the load for another", ""},
		"short scans":   {func(m *model) { m.firstPages, m.shards[1].Heat = 400, 4000 }, "short scans were 10 %", pdpb.NoticeSplitUnderScans},
		"overload":      {func(m *model) { m.overloads = 1 }, "store 1: it was overloaded", ""},
		"a restart":     {func(m *model) { m.store(2).downSince = m.now.Add(50 * time.Second) }, "store 2: it started", ""},
		"a slow store":  {func(m *model) { m.store(2).Conditions |= fitness.SlowerThanOthers }, "store 2: it is slow: its writes take", ""},
		"a dead store":  {func(m *model) { m.kill(3) }, "all live and caught up", ""},
		"max-replicas":  {func(m *model) { m.rules.SplitMaxReplicas = 12 }, "split.max-replicas is 12", pdpb.NoticeSplitNeedsStores},
		"replica limit": {func(m *model) { m.store(3).MaxReplicas = 16 }, "splits stop at 12", pdpb.NoticeSplitNeedsStores},
		"disk": {
			func(m *model) { m.store(3).CapacityBytes, m.store(3).AvailableBytes = 35*gib, 35*gib },
			"store 3: its disk of 35 GiB would be 86 % full", pdpb.NoticeSplitNeedsStores,
		},
		"a refusal":        {func(m *model) { m.refusal = errors.New("it has no leader") }, "it has no leader", ""},
		"differing copies": {func(m *model) { m.shards[0].Split.Diverged = true }, "copies of its last attempt differed", ""},
	} {
		m := oneLarge()
		c.arrange(m)
		m.runFor(3 * testWindow)
		if split := len(m.attempts) > 0; split != (c.why == "") || m.wrong != "" {
			t.Errorf("%s: %d attempts; %s%s", name, len(m.attempts), m.whySplit(), m.wrong)
		}
		if why := m.whySplit(); !strings.Contains(why, c.why) || m.splitNotices() != c.notice {
			t.Errorf("%s: notices %q, and why says\n%s", name, m.splitNotices(), why)
		}
	}
}

func TestScansAreRememberedForADay(t *testing.T) {
	m := oneLarge()
	m.rules.SplitWindow, m.firstPages = 2*time.Second, 100_000
	m.runFor(2 * time.Second)
	m.firstPages = 0
	m.runFor((scanWindows - 2) * m.rules.SplitWindow)
	if len(m.attempts) > 0 {
		t.Fatal("split too early")
	}
	m.runFor(4 * m.rules.SplitWindow)
	if len(m.attempts) == 0 {
		t.Errorf("no split: %s", m.whySplit())
	}
}

func TestOnlyLastingLoadSpreadsSmallShards(t *testing.T) {
	m := splitModel(1 << 20)
	for range 4 {
		m.shards[0].Heat = 0
		m.runFor(time.Second)
		m.shards[0].Heat = 12_000
		m.runFor(testWindow - time.Second)
	}
	if len(m.attempts) > 0 {
		t.Fatal("bursts split a shard")
	}
	m.overloads = 1 // more stores are the remedy
	settle(t, m)
	if len(m.shards) != 4 {
		t.Errorf("%d shards, want 4 with 3,000 requests/s each", len(m.shards))
	}
}

func TestLoadAloneSplitsNothingWithEnoughShards(t *testing.T) {
	m := splitModel(slices.Repeat([]uint64{gib}, 12)...)
	m.shards[0].Heat = 100_000
	m.runFor(3 * testWindow)
	if why := m.whySplit(); len(m.attempts) > 0 || !strings.Contains(why, "3 stores have 12 shards, and 4 per store are enough") {
		t.Errorf("%d attempts: %s", len(m.attempts), why)
	}
}

func TestOneLargeTagIsNotChased(t *testing.T) {
	m := splitModel(10*gib, 1<<20)
	m.shards[0].oneTag = 9 * gib
	settle(t, m)
	if len(m.attempts) != 1 || m.splitNotices() != pdpb.NoticeSplitOneTag {
		t.Fatalf("%d attempts, notices %q", len(m.attempts), m.splitNotices())
	}
	m.shard(3).Bytes, m.shard(3).oneTag = 20*gib, 20*gib
	settle(t, m)
	if len(m.attempts) != 2 {
		t.Errorf("%d attempts after the shard has doubled, want 2", len(m.attempts))
	}
}

func TestAFailingSplitBacksOff(t *testing.T) {
	m := oneLarge()
	m.failure = "store 2 lost its copy"
	m.runFor(18 * testWindow)
	if len(m.attempts) != 5 || m.splitNotices() != pdpb.NoticeSplitFailing || !strings.Contains(m.whySplit(), m.failure) {
		t.Fatalf("%d attempts, notices %q: %s", len(m.attempts), m.splitNotices(), m.whySplit())
	}
	for i := range 4 {
		if pause := m.attempts[i+1].Sub(m.attempts[i]); pause < testWindow<<i {
			t.Errorf("attempt %d came after %v", i+2, pause)
		}
	}
}

func TestDueSplitsStopAtTheReplicaLimit(t *testing.T) {
	m := splitModel(10*gib, 30*gib, 20*gib)
	m.rules.SplitMaxReplicas = 5
	due := DueSplits(m.input(m.paint()))
	if len(due) != 2 || due[0].Shard != 2 || due[1].Shard != 3 {
		t.Errorf("due: %v", due)
	}
}
