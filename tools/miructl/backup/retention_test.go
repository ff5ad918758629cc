package backup

import (
	"errors"
	"os"
	"testing"
	"time"
)

func (x *clocked) retention() Retention {
	r, err := ReadRetention(x.t.Context(), x.at)
	x.must(err)
	return r
}

func keepHours(n int) FollowOptions {
	return FollowOptions{Keep: time.Duration(n) * time.Hour, BaseEvery: time.Hour}
}

func TestOnlyAnExplicitRequestShortensTheRetention(t *testing.T) {
	x := newClocked(t, keepHours(10))
	for _, c := range []struct{ flag, want int }{{10, 10}, {0, 10}, {720, 720}, {0, 720}, {1, 720}, {720, 720}} {
		x.restart(keepHours(c.flag))
		if x.hours(2); x.retention().Keep != keepHours(c.want).Keep {
			t.Fatalf("after --keep %dh the retention is %v", c.flag, x.retention().Keep)
		}
		x.mustBeginWith(1)
	}
	x.must(x.retention().Replace(t.Context(), time.Hour))
	x.source.epoch = "" // as after a failed write
	x.mustBeginWith(x.hours(2).Number - 1)
}

func TestAnUnknownRetentionIsAskedFor(t *testing.T) {
	x := newClocked(t, keepHours(720))
	x.hours(2)
	x.harm("*.retention", os.Remove)
	x.restart(keepHours(1))
	x.hours(3)
	x.mustBeginWith(1)
	if err := x.source.status(nil).Err; !errors.Is(err, errNoRetention) {
		t.Errorf("the status has %v", err)
	}
	x.must(x.retention().Replace(t.Context(), time.Hour))
	x.mustBeginWith(x.hours(1).Number - 1)
	x.must(x.source.status(nil).Err)
}

func TestAPrunedLocationWithoutARetentionKeepsItsSpan(t *testing.T) {
	x := newClocked(t, keepHours(3))
	x.hours(6)
	x.harm("*.retention", os.Remove)
	x.restart(keepHours(1))
	x.mustBeginWith(x.hours(6).Number - 4)
}

func TestDeltasWithoutAnUptimeAgeByTheirInterval(t *testing.T) {
	w := newWeek(t, 1001)
	w.like.IntervalMs = 10_000
	chains, err := ReadChains(t.Context(), w, nil)
	if err != nil {
		t.Fatal(err)
	}
	chains[0].Bases = []Base{{Number: 1}}
	if bases, err := agesOf(t.Context(), chains); err != nil || bases[0].age != 10_000*time.Second {
		t.Errorf("%+v, %v", bases, err)
	}
}
