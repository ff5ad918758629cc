package redislimit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestALimitSurvivesWrappingAndGRPC(t *testing.T) {
	sent := kvpb.Error(Level.Detail("wait"))
	for want, err := range map[Limit]error{
		"":     io.EOF,
		Key:    fmt.Errorf("in a script: %w", Key.Wrap(io.EOF)),
		Level:  status.Convert(sent).Err(),
		Memory: kvpb.Error(Memory.Mark(kvpb.Detail(kvpb.Reason_REASON_BUSY, "full"))),
	} {
		if got := Of(err); got != want {
			t.Errorf("%v names %q, want %q", err, got, want)
		}
	}
	if !errors.Is(Key.Wrap(io.EOF), io.EOF) || kvpb.DetailOf(sent).Reason != kvpb.Reason_REASON_UNIMPLEMENTED || Limit("later").Known() != Other {
		t.Error("a cause, a reason or a later limit is lost")
	}
}

func TestTheManualExplainsEachLimit(t *testing.T) {
	page, _ := os.ReadFile("../../docs/operations/troubleshooting.md")
	for _, limit := range All() {
		if !strings.Contains(string(page), "\n| `"+string(limit)+"` |") {
			t.Errorf("troubleshooting.md lacks %s", limit)
		}
	}
}
