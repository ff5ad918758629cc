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

func TestTheTextsOfOlderStoresAreRecognized(t *testing.T) {
	for text, want := range map[string]Limit{
		"ERR the request needs feature level 12, and shard 3 is at level 10: `miructl cluster level` shows what blocks the raise": Level,

		"ERR a read of one moment has 20000 keys; at most 16384": Request,
		"ERR the value would exceed 4194304 bytes":               Value,
		"ERR unknown command 'the value has 1 bytes'":            "",
	} {
		if got := OfOlder(text); got != want {
			t.Errorf("%q is at %q, want %q", text, got, want)
		}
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
