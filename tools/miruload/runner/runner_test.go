package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

func TestEachRoundBeginsWithAnotherItem(t *testing.T) {
	var order string
	err := Rounds(&Runner{Out: io.Discard, Rounds: 3}, []string{"a", "b", "c"}, func(item string) error {
		order += item
		return nil
	})
	if want := "abcbcacab"; err != nil || order != want {
		t.Errorf("measured %s, want %s: %v", order, want, err)
	}
}

func TestAStudyThatFailsReportsItsCompleteTablesAndCleansUp(t *testing.T) {
	failure := errors.New("a call failed")
	r := &Runner{Only: Only{"b", "c", "d"}}
	var events []string
	start := func(name string) {
		events = append(events, "start "+name)
		r.Defer(func() { events = append(events, "stop "+name) })
	}
	table := func(name string, err error) Table {
		return Table{name, func(context.Context) (result.Table, error) {
			start(name)
			return result.Table{}, err
		}}
	}
	study := Study{
		Run: func(context.Context) (*result.Study, error) {
			start("shared")
			return &result.Study{}, nil
		},
		Tables: []Table{table("a", nil), table("b", nil), table("c", failure), table("d", nil)},
	}
	s, err := study.Measure(t.Context(), r)
	if !errors.Is(err, failure) {
		t.Fatalf("got %v, want the failure of the table", err)
	}
	if len(s.Tables) != 1 {
		t.Errorf("the report has %d tables, want only b", len(s.Tables))
	}
	if s.Format != result.Format {
		t.Error("the report is not stamped")
	}
	if got, want := strings.Join(events, ", "), "start shared, start b, stop b, start c, stop c, stop shared"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	r.Only = Only{"c"}
	if s, _ := study.Measure(t.Context(), r); s != nil {
		t.Errorf("no table was complete, yet there is a report: %+v", s)
	}
}

func TestFlagsAreCheckedAgainstTheirDeclaration(t *testing.T) {
	for args, want := range map[string]string{
		"":              "3 rounds",
		"--rounds=5":    "5 rounds",
		"--rounds=0":    "--rounds is 0: give a value from 1 to 5",
		"--rounds=6":    "--rounds is 6: give a value from 1 to 5",
		"--window=1ms":  "--window is 1ms: give at least 1s",
		"--callers=4,0": "--callers is 0: it must be positive",
		"--only=b,c":    `--only names "c": choose from a, b`,
	} {
		r, set := &Runner{}, pflag.NewFlagSet("study", pflag.ContinueOnError)
		validate := Study{
			Flags: func(f *Flags) {
				Number(f, &r.Rounds, "rounds", 3, "").AtMost(5)
				Number(f, &r.Window, "window", time.Minute, "").AtLeast(time.Second)
				Numbers(f, new([]int), "callers", []int{1}, "")
			},
			Tables: []Table{{Name: "a"}, {Name: "b"}},
		}.AddFlags(r, set)
		if err := set.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		err := validate()
		got := fmt.Sprint(r.Rounds, " rounds")
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}

func TestAComparisonFailsIfTheCheckOfALoadDoes(t *testing.T) {
	lost := errors.New("a write is lost")
	l := &Load{
		Cluster: &cluster.Cluster{}, Callers: 1,
		Call:  func(context.Context, int) error { return nil },
		Check: func(context.Context) error { return lost },
	}
	r := &Runner{Out: io.Discard, Rounds: 2}
	if err := r.Compare(t.Context(), l); !errors.Is(err, lost) || len(l.Samples) != 2 {
		t.Errorf("got %v after %d rounds, want the check's error after 2", err, len(l.Samples))
	}
}

func TestARowShowsMediansAndRatiosWithinARound(t *testing.T) {
	withRates := func(rates ...int) *Load {
		l := &Load{}
		for _, calls := range rates {
			l.Samples = append(l.Samples, Sample{Calls: calls, Took: time.Second})
		}
		return l
	}
	l, base := withRates(10, 40, 30), withRates(100, 200, 100)
	var table result.Table
	AddRow(&table, Text("work", "put"), l.Cell(Rate), l.Ratio("gain", Rate, base), l.Ratio("own", Rate, l))
	if want := []string{"work", "per second", "gain", "own"}; !slices.Equal(table.Header, want) {
		t.Errorf("the header is %q, want %q", table.Header, want)
	}
	if want := []string{"put", "30", "0.20 (0.10 to 0.30)", "-"}; !slices.Equal(table.Rows[0], want) {
		t.Errorf("the row is %q, want %q", table.Rows[0], want)
	}
}
