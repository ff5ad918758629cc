package cli

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestASignalEndsTheWaitForInput(t *testing.T) {
	silent, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	in, stop := interruptible(ctx, silent)
	defer stop()
	cancel()
	if _, err := io.ReadAll(in); !errors.Is(err, context.Canceled) {
		t.Errorf("read: %v", err)
	}
}

func TestUnknownWritesDecideTheExitCodeOfALoad(t *testing.T) {
	for unknown, want := range []int{codeRefused, codeUnknown} {
		err := explainStop(5, "", &bulk.Stopped{Line: 6, Unknown: unknown, Err: client.ErrRefused})
		if got := codeOf(t.Context(), err); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
}
