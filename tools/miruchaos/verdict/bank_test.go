package verdict

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/internal/history"
)

func TestHalfATransferBreaksTheSum(t *testing.T) {
	accounts := []string{"a", "b", "c"}
	if err := CheckSum(10, accounts, []int64{3, 0, 7}); err != nil {
		t.Error(err)
	}
	if err := CheckSum(10, accounts, []int64{3, 0, 0}); !strings.Contains(fmt.Sprint(err), "add up to 3, not 10: a=3 b=0 c=0") {
		t.Errorf("half a transfer: %v", err)
	}
}

func TestACounterMustLieBetweenAcknowledgedAndPossibleTransfers(t *testing.T) {
	var l Ledger
	for _, err := range []error{nil, nil, history.ErrRefused, context.DeadlineExceeded} {
		l.Note(err)
	}
	for _, c := range []struct {
		counter     int64
		mayLose, ok bool
	}{{1, false, false}, {1, true, true}, {2, false, true}, {3, false, true}, {4, false, false}, {4, true, false}} {
		if err := l.Check(c.counter, c.mayLose); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
