package verdict

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestEtcdFindsSpoiledHistories(t *testing.T) {
	const far = 1 << 30
	now := time.Now()
	jump := func(e *Etcd) { e.Read(3, far) }
	deletion := Change{4, "leased", ""}
	for name, test := range map[string]struct {
		act    func(*Etcd)
		period Period
		says   string
	}{
		"nothing":                       {func(*Etcd) {}, Period{}, ""},
		"concurrent writes":             {func(e *Etcd) { e.Wrote(3, Change{5, "a", "2"}); e.Wrote(3, Change{4, "a", "3"}) }, Period{}, ""},
		"an event before the reply":     {func(e *Etcd) { e.Event(3, Change{4, "a", "2"}, now); e.Wrote(3, Change{4, "a", "2"}) }, Period{}, ""},
		"a stale read":                  {func(e *Etcd) { e.Read(3, 2) }, Period{Lossy: true}, "goes back from 3 to 2"},
		"a write below a read":          {func(e *Etcd) { e.Read(3, 5); e.Wrote(5, Change{5, "a", "2"}) }, Period{Lossy: true}, "given twice"},
		"two deletions in one revision": {func(e *Etcd) { e.Wrote(3, Change{4, "a", ""}); e.Wrote(3, Change{4, "a", ""}) }, Period{}, "given twice"},
		"a read of another value":       {func(e *Etcd) { e.Read(3, 3, Change{2, "a", "9"}) }, Period{}, "given twice"},
		"an event of another key":       {func(e *Etcd) { e.Event(1, Change{2, "b", "1"}, now) }, Period{}, "given twice"},
		"a gap":                         {func(e *Etcd) { e.Event(1, Change{3, "leased", "1"}, now) }, Period{}, "revision 3 after 1"},
		"a repeated event":              {func(e *Etcd) { e.Event(2, Change{2, "a", "1"}, now) }, Period{}, "revision 2 after 2"},
		"a watch through a jump":        {func(e *Etcd) { e.Event(3, Change{far, "a", "2"}, now) }, Period{Jump: CertainCause}, "after 3"},
		"a watch through a skip":        {func(e *Etcd) { e.Event(3, Change{far, "a", "2"}, now) }, Period{Restarted: true}, ""},
		"a gap before a skip":           {func(e *Etcd) { e.Event(2, Change{far, "a", "2"}, now) }, Period{Restarted: true}, "after 2"},
		"a compaction at a skip":        {func(e *Etcd) { e.Compacted(); jump(e) }, Period{Restarted: true}, "compacted without a recovery"},
		"a compaction at a jump":        {func(e *Etcd) { e.Compacted(); jump(e) }, Period{Jump: CertainCause}, ""},
		"a compaction without one":      {(*Etcd).Compacted, Period{Jump: PossibleCause}, "compacted without a jump"},
		"a broken watch":                {func(e *Etcd) { e.Broken(errors.New("closed")) }, Period{Lossy: true}, "has ended: closed"},
		"a watch that a restore ends":   {func(e *Etcd) { e.Broken(errors.New("closed")) }, Period{Restored: true}, ""},
		"a jump without a cause":        {jump, Period{}, "without a recovery"},
		"a jump beside splits":          {jump, Period{Jump: PossibleCause}, ""},
		"a missing jump":                {func(e *Etcd) { e.Read(3, 40) }, Period{Jump: CertainCause}, "has not jumped"},
		"a key that goes early":         {func(e *Etcd) { e.Event(3, deletion, now) }, Period{}, "1s early"},
		"a key that goes in time":       {func(e *Etcd) { e.Event(3, deletion, now.Add(time.Second)) }, Period{}, ""},
		"a revoked lease":               {func(e *Etcd) { e.Leased("leased", time.Time{}); e.Event(3, deletion, now) }, Period{}, ""},
		"a renewal that finds none":     {func(e *Etcd) { e.Expired("leased", now) }, Period{}, "1s early"},
		"a lost grant":                  {func(e *Etcd) { e.Expired("leased", now) }, Period{Lossy: true}, ""},
	} {
		e := NewEtcd(1)
		e.Wrote(1, Change{2, "a", "1"})
		e.Wrote(2, Change{3, "leased", "1"})
		e.Leased("leased", now.Add(time.Second))
		test.act(e)
		if _, err := e.EndPeriod(test.period); (err == nil) != (test.says == "") || !strings.Contains(fmt.Sprint(err), test.says) {
			t.Errorf("%s: %v, want %q", name, err, test.says)
		}
		if _, err := e.EndPeriod(Period{}); err != nil && e.Violation() == nil {
			t.Errorf("%s: the next period has %v", name, err)
		}
	}
}

func TestACopyOfAnEtcdJumpsAndKeepsItsKeys(t *testing.T) {
	e, key := NewEtcd(1), Change{2, "a", "1"}
	e.Wrote(1, key)
	if err := e.CheckCopy(2, 1<<30, []Change{key}); err != nil {
		t.Error(err)
	}
	if e.CheckCopy(2, 3, []Change{key}) == nil || e.CheckCopy(2, 1<<30, []Change{{2, "a", "9"}}) == nil {
		t.Error("a copy without a jump, or with another value, passes")
	}
}
