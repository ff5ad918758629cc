package cli_test

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/cli"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// interruptAt is an output stream that interrupts a command once the command has printed a text.
type interruptAt struct {
	text      string
	interrupt func()
}

func (i interruptAt) Write(printed []byte) (int, error) {
	if strings.Contains(string(printed), i.text) {
		i.interrupt()
	}
	return len(printed), nil
}

func TestASignalEndsEveryWaitForInput(t *testing.T) {
	for line, prompt := range map[string]string{
		"shard recover 2 --dead 3 --commit": "to go on",
		"kv del-range --all":                "to go on",
		"kv put k -":                        "",
		"kv load -":                         "",
		"cluster install -":                 "",
	} {
		t.Run(line, func(t *testing.T) {
			silent, keyboard, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			defer keyboard.Close()
			stuck := time.AfterFunc(time.Minute, func() { keyboard.Close() })
			args := append(strings.Fields(line), "--timeout=1m", "--endpoints", lostShard().start(t).addr)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			if prompt == "" {
				interrupt()
			}

			code := cli.Run(ctx, args, silent, io.Discard, interruptAt{prompt, interrupt})
			if !stuck.Stop() {
				t.Error("the command waited for the end of its input")
			}
			if code != exit.CodeInterrupted {
				t.Errorf("exit code %d, want %d", code, exit.CodeInterrupted)
			}
		})
	}
}
