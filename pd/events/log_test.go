package events

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

var epoch = time.Unix(1_800_000_000, 0)

// scene is a leader's log, with a clock and an etcd.
type scene struct {
	*Log
	t      *testing.T
	now    time.Time
	etcd   map[uint64][]byte
	writes int
	fault  error
}

func newScene(t *testing.T) *scene {
	s := &scene{t: t, now: epoch, etcd: map[uint64][]byte{}}
	s.changeLeader()
	return s
}

func (s *scene) changeLeader() {
	s.Log = &Log{}
	s.Load(maps.Clone(s.etcd), s.now)
}

// pass does what the leader does each second, while health shows the given issues.
func (s *scene) pass(seconds int, issues ...*pdpb.Finding) {
	for range seconds {
		s.Observe(&pdpb.ClusterStatusResponse{Details: issues}, s.now)
		_ = s.Save(s.now, s.write)
		s.now = s.now.Add(time.Second)
	}
}

func (s *scene) write(puts map[uint64][]byte, deletes []uint64) error {
	if len(puts)+len(deletes) > 128 {
		s.t.Fatalf("a transaction of %d puts and %d deletes", len(puts), len(deletes))
	}
	if s.fault != nil {
		return s.fault
	}
	s.writes++
	maps.Copy(s.etcd, puts)
	maps.DeleteFunc(s.etcd, func(id uint64, _ []byte) bool { return slices.Contains(deletes, id) })
	return nil
}

// lines describes each event as "BEGIN-END xCOUNT WHAT", with times in seconds.
func (s *scene) lines() (lines []string) {
	seconds := func(ms int64) string { return fmt.Sprint((ms - epoch.UnixMilli()) / 1000) }
	for _, e := range s.List(s.now) {
		end := ""
		if e.EndEstimated {
			end = "~"
		}
		if e.EndedMs != 0 {
			end += seconds(e.EndedMs)
		}
		lines = append(lines, fmt.Sprintf("%s-%s x%d %s", seconds(e.BeganMs), end, e.Count, e.What))
	}
	return lines
}

func (s *scene) wants(lines ...string) {
	s.t.Helper()
	if got := s.lines(); !slices.Equal(got, lines) {
		s.t.Fatalf("the events are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(lines, "\n"))
	}
}

func (s *scene) wantsWrites(atMost int) {
	s.t.Helper()
	if s.writes > atMost {
		s.t.Errorf("%d writes, want at most %d", s.writes, atMost)
	}
}

func missing(store uint64) *pdpb.Finding {
	return &pdpb.Finding{Kind: pdpb.FindingStoreMissing, Store: store, What: fmt.Sprintf("store %d is missing", store), Todo: "start it"}
}

func (s *scene) move(number uint64, by string) *pdpb.Operator {
	return &pdpb.Operator{Number: number, Shard: number, By: by, Why: "why", From: "1* 2 3", To: "1* 2 4", BeganMs: s.now.UnixMilli()}
}

func TestAnIssueHasABeginningAndAnEnd(t *testing.T) {
	s := newScene(t)
	s.pass(5)
	s.pass(5, missing(1))
	s.pass(5, missing(1), missing(2))
	s.pass(5, missing(1))
	s.wants("5- x1 store 1 is missing", "10-15 x1 store 2 is missing")
	s.pass(1)
	s.changeLeader()
	s.wants("5-20 x1 store 1 is missing", "10-15 x1 store 2 is missing")
}

func TestAnUnchangedClusterCausesNoWrites(t *testing.T) {
	s := newScene(t)
	s.pass(100)
	s.wantsWrites(0)
	s.pass(1, missing(1))
	for i := range 1000 {
		s.pass(1, &pdpb.Finding{What: fmt.Sprintf("scheduling is halted for another %d s", i)})
	}
	s.now = s.now.Add(maxAge)
	s.pass(1, &pdpb.Finding{What: "scheduling is halted for another 2 min"})
	s.wants("101- x1 scheduling is halted for another 2 min")
	s.wantsWrites(2)
}

func TestEntriesWithoutAKindDifferByStoreAndWordsButNotByFigures(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"shard 4 has no leader for 119 s: x", "shard 4 has no leader for 2 min: x", true},
		{"store 2 is catching up on 1 replica, 1.5 GiB left (1m30s)", "store 2 is catching up on 3 replicas, 900 MiB left (59s)", true},
		{"the disk of store 2 is 91 % full", "the disk of store 2 is 92 % full", true},
		{"the disk of store 2 is 91 % full", "the disk of store 3 is 91 % full", false},
		{"store 2 at 10.0.0.2:7600: its disk hangs", "store 2 at 10.0.0.2:7600: its clock is wrong", false},
		{"placement driver pd-1 does not run; 2 of 3 do", "placement driver pd-2 does not run; 2 of 3 do", false},
	} {
		s := newScene(t)
		s.pass(1, &pdpb.Finding{What: c.a})
		s.pass(1, &pdpb.Finding{What: c.b})
		if got := s.lines(); (len(got) == 1) != c.same {
			t.Errorf("%q and %q give %q", c.a, c.b, got)
		}
	}
}

func TestAnEventRemembersItsOutage(t *testing.T) {
	s := newScene(t)
	s.pass(1, &pdpb.Finding{What: "trouble"})
	s.pass(1, &pdpb.Finding{What: "trouble", Outage: true, Todo: "act"})
	s.pass(1, &pdpb.Finding{What: "trouble"})
	s.changeLeader()
	if e := s.List(s.now)[0]; !e.Outage || !e.ActionRequired {
		t.Errorf("the event is %v", e)
	}
}

func TestAFlappingIssueTakesOneLineAndFewWrites(t *testing.T) {
	s := newScene(t)
	for range 1800 {
		s.pass(1, missing(1))
		s.pass(1)
	}
	s.pass(20)
	s.changeLeader()
	s.wants("0-3599 x1800 store 1 is missing")
	s.wantsWrites(3600/15 + 3)

	s.now = epoch.Add(2 * time.Hour)
	s.pass(1, missing(1))
	s.wants("7200- x1 store 1 is missing", "0-3599 x1800 store 1 is missing")
}

func TestManySubjectsOfOneTopicShareAnEvent(t *testing.T) {
	s := newScene(t)
	var all []*pdpb.Finding
	for store := range uint64(100) {
		all = append(all, missing(store+1))
	}
	s.pass(3, all...)
	if got := s.lines(); len(got) != maxPerTopic+1 || got[0] != "0- x1 store 17 is missing (and 83 more like it)" {
		t.Errorf("the events are %q", got)
	}
}

func TestAFrequentTopicDisplacesOnlyItself(t *testing.T) {
	s := newScene(t)
	s.pass(1, missing(1))
	for range maxEvents + 100 {
		s.pass(1, &pdpb.Finding{Kind: pdpb.FindingBackupLate})
		s.pass(1)
		s.now = s.now.Add(mergeWindow)
	}
	s.changeLeader()
	if got := s.lines(); len(got) != maxEvents || len(s.etcd) != maxEvents || got[maxEvents-1] != "0-1 x1 store 1 is missing" {
		t.Errorf("%d events, %d in etcd, and the oldest is %q", len(got), len(s.etcd), got[len(got)-1])
	}
}

func TestTheListAndItsTextsStayBounded(t *testing.T) {
	s := newScene(t)
	var all []*pdpb.Finding
	for i := range 2 * maxEvents {
		all = append(all, &pdpb.Finding{Kind: fmt.Sprint(i), What: strings.Repeat("é", 5000)})
	}
	s.pass(20, all...)
	if got := s.List(s.now); len(got) != maxEvents || len(s.etcd) != maxEvents || len(got[0].What) > 1000 {
		t.Fatalf("%d events, %d in etcd, with a text of %d bytes", len(got), len(s.etcd), len(got[0].What))
	}
	s.pass(20)
	s.now = s.now.Add(maxAge)
	for store := range uint64(10) {
		s.pass(1, missing(store+1))
	}
	if len(s.etcd) != 10 {
		t.Errorf("etcd has %d events, want the 10 new ones", len(s.etcd))
	}
}

func TestARebalanceTakesOneLine(t *testing.T) {
	s := newScene(t)
	s.BeginOperation(s.move(1, "balance"), false, s.now)
	for number := uint64(2); number <= 3000; number++ {
		s.BeginOperation(s.move(number, "balance"), false, s.now)
		s.pass(1)
		s.EndOperation(number, "", s.now)
	}
	s.wants("0- x3000 shard 3000: replica from store 3 to 4 (why)")
	s.EndOperation(1, "timed out", s.now)
	s.pass(20)
	s.changeLeader()
	s.wants("0-2999 x3000 shard 3000: replica from store 3 to 4 (why)")
	if e := s.List(s.now)[0]; e.Failed != 1 || e.Failure != "timed out" {
		t.Errorf("the event is %v", e)
	}
	s.wantsWrites(3000/15 + 3)
}

func TestEachRequestedOperationHasItsOwnLine(t *testing.T) {
	s := newScene(t)
	s.BeginOperation(s.move(1, "admin"), true, s.now)
	s.BeginOperation(s.move(2, "admin"), true, s.now)
	s.pass(3)
	s.EndOperation(2, "", s.now)
	s.wants("0- x1 shard 1: replica from store 3 to 4 (why)", "0-3 x1 shard 2: replica from store 3 to 4 (why)")
}

func TestANewLeaderContinuesWhatLastsAndEndsTheRest(t *testing.T) {
	s := newScene(t)
	split := &pdpb.Operator{Number: 7, Shard: 1, By: "split", Why: "large", To: "shards 2 and 3", Children: []uint64{2, 3}, BeganMs: s.now.UnixMilli()}
	s.BeginOperation(split, false, s.now)
	s.BeginOperation(s.move(8, "balance"), false, s.now)
	s.pass(10, missing(1), missing(2))

	s.changeLeader()
	s.Elected("b", s.now)
	s.BeginOperation(split, false, s.now)
	s.BeginOperation(split, false, s.now)
	s.pass(5) // Health does not show an issue at once.
	s.pass(55, missing(1))
	s.EndOperation(7, "", s.now)
	s.wants(
		"0- x1 store 1 is missing",
		"0-70 x1 shard 1: split into shards 2 and 3 (large)",
		"10-10 x1 placement driver b became the leader",
		"0-~10 x1 store 2 is missing",
		"0-~10 x1 shard 8: replica from store 3 to 4 (why)",
	)
}

func TestAFailedWriteIsRepeatedAndADamagedRecordDropped(t *testing.T) {
	s := newScene(t)
	s.etcd[1], s.etcd[2] = []byte("{"), []byte("{}")
	s.changeLeader()
	s.fault = errors.New("no quorum")
	s.pass(2, missing(1))
	s.pass(2)
	s.fault = nil
	s.pass(1)
	s.changeLeader()
	s.wants("0-2 x1 store 1 is missing")
	if len(s.etcd) != 1 {
		t.Errorf("etcd has the events %d", slices.Sorted(maps.Keys(s.etcd)))
	}
}

func TestOneSlowMinuteIsOneEvent(t *testing.T) {
	s := newScene(t)
	for i := range uint64(60) {
		s.pass(1, &pdpb.Finding{Kind: pdpb.FindingRequestsTimeOut, Store: 1 + i%3, Shard: i, Router: fmt.Sprint(i % 2), What: "timeouts"})
	}
	s.pass(1)
	s.wants("0-60 x1 timeouts")
}

func TestAChangeOutlastsItsLeader(t *testing.T) {
	s := newScene(t)
	for _, what := range []string{"a is set to 1", "a is set to 2"} {
		s.Changed(pdpb.ChangeOfSetting, what, s.now)
		s.pass(1)
	}
	s.changeLeader()
	s.wants("1-1 x1 a is set to 2", "0-0 x1 a is set to 1")
}
