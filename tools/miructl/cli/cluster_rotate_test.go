package cli

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestARotationOfTheBackupKeyGoesOnUnlessItIsCanceled(t *testing.T) {
	silent, keyboard, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	defer keyboard.Close()
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()

	for _, c := range []struct {
		name    string
		ctx     context.Context
		in      io.Reader
		timeout time.Duration
		goesOn  bool
	}{
		{"ready", t.Context(), strings.NewReader("ready\n"), time.Hour, true},
		{"no answer", t.Context(), silent, time.Millisecond, true},
		{"Enter", t.Context(), strings.NewReader("\n"), time.Hour, false},
		{"Ctrl-D", t.Context(), strings.NewReader(""), time.Hour, false},
		{"Ctrl-C", interrupted, silent, time.Hour, false},
	} {
		var cmd cobra.Command
		cmd.SetContext(c.ctx)
		cmd.SetIn(c.in)
		cmd.SetErr(io.Discard)
		if err := awaitKeyCopies(&cmd, c.timeout); (err == nil) != c.goesOn {
			t.Errorf("%s: got %v, want the rotation to go on: %t", c.name, err, c.goesOn)
		}
	}
}
