package bulk_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestUnknownWritesDecideTheExitCodeOfALoad(t *testing.T) {
	for unknown, want := range []int{exit.CodeRefused, exit.CodeUnknown} {
		err := bulk.ExplainStop(5, "", &bulk.Stopped{Line: 6, Unknown: unknown, Err: client.ErrRefused})
		if got := exit.CodeOf(t.Context(), err); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
}

func TestAFileIsCheckedToItsEndBeforeItsFirstRecordIsUsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "records")
	if err := os.WriteFile(path, []byte("a\t1\nno tab\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := bulk.OpenInput(t.Context(), path, nil, kvtext.Options{Format: kvtext.Escaped})
	if err == nil || !strings.Contains(err.Error(), "nothing was written") || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("got %v", err)
	}
}
