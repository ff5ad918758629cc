package verdict_test

import (
	"io"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

func second(n int64) time.Time { return time.Unix(1000+n, 0) }

func TestHealthyIsWrongOnlyWithinALongOutage(t *testing.T) {
	for name, c := range map[string]struct {
		healthy, began, ended int64
		result                error
		wrong                 bool
	}{
		"the outage goes on":           {10, 11, 14, io.EOF, true},
		"the outage was still short":   {9, 11, 14, io.EOF, false},
		"the outage has ended":         {10, 11, 14, nil, false},
		"the client has to reconnect":  {10, 11, 12, io.EOF, false},
		"the whole machine was paused": {30, 5, 40, io.EOF, false},
	} {
		o := verdict.Outage{Limit: 10 * time.Second}
		_ = o.Attempt(second(0), second(5), io.EOF)
		o.Healthy(second(c.healthy), second(c.healthy))
		if err := o.Attempt(second(c.began), second(c.ended), c.result); (err != nil) != c.wrong {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyAttemptsAfterAStopJudgeIt(t *testing.T) {
	o := verdict.Outage{Limit: 10 * time.Second}
	for _, step := range []struct {
		began, ended   int64
		result         error
		served, outage bool
	}{
		{0, 2, nil, false, false},
		{2, 30, io.EOF, false, false},
		{30, 31, io.EOF, false, true},
		{31, 32, nil, true, false},
	} {
		_ = o.Attempt(second(step.began), second(step.ended), step.result)
		if served, err := o.ServedSince(second(1)); served != step.served || (err != nil) != step.outage {
			t.Errorf("after %+v: %t, %v", step, served, err)
		}
	}
	if o.Longest != 30*time.Second {
		t.Errorf("the longest outage is %v", o.Longest)
	}
}
