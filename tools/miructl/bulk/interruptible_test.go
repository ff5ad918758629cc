package bulk_test

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestAnInterruptedReadLeavesLaterInputToTheNextReader(t *testing.T) {
	in, keyboard, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := io.ReadAll(bulk.Interruptible(ctx, in)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the interrupted read: %v", err)
	}

	keyboard.WriteString("yes\n")
	keyboard.Close()
	if got, err := io.ReadAll(bulk.Interruptible(t.Context(), in)); string(got) != "yes\n" || err != nil {
		t.Errorf("the next reader got %q, %v", got, err)
	}
}
