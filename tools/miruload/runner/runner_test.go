package runner

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

func TestEachRoundBeginsWithAnotherItem(t *testing.T) {
	var order string
	err := Rounds(&Runner{Out: io.Discard}, 3, []string{"a", "b", "c"}, func(_ int, item string) error {
		order += item
		return nil
	})
	if want := "abcbcacab"; err != nil || order != want {
		t.Errorf("measured %s, want %s: %v", order, want, err)
	}
}

func TestAStudyThatFailsReportsItsCompleteTables(t *testing.T) {
	failure := errors.New("a call failed")
	succeed := func(context.Context) (result.Table, error) { return result.Table{}, nil }
	fail := func(context.Context) (result.Table, error) { return result.Table{}, failure }
	s, err := Run("", io.Discard, func(*Runner) (*result.Study, error) {
		return Only{"b", "c", "d"}.AddTables(t.Context(), &result.Study{}, []string{"a", "b", "c", "d"}, succeed, succeed, fail, succeed)
	})
	if !errors.Is(err, failure) {
		t.Fatalf("got %v, want the failure of the table", err)
	}
	if len(s.Tables) != 1 {
		t.Errorf("the report has %d tables, want only b", len(s.Tables))
	}
	if s.Format != result.Format {
		t.Error("the report is not stamped")
	}
}
