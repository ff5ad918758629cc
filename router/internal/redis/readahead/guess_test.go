package readahead

import (
	"bytes"
	"strings"
	"testing"
)

func TestAGuessIsTheReplyToTheMostSimilarCommand(t *testing.T) {
	var g Guesses
	for _, command := range []string{"hget job:1 data", "hget job:2 data", "hget user:1 data", "hget job:1 tries", "get job:1"} {
		g.Note(bytes.Fields([]byte(command)), []byte(command))
	}
	for command, want := range map[string]string{
		"hget job:9 data": "hget job:1 data", "hget user:9 data": "hget user:1 data", "hget other tries": "hget job:1 tries",
		"hget other other": "hget job:1 data", "get other": "get job:1", "exists job:1": "",
	} {
		if got := g.For(bytes.Fields([]byte(command))); string(got) != want {
			t.Errorf("%s gets the reply to %q", command, got)
		}
	}
}

func TestKeysOfEverNewShapesLeaveRoomForOtherCommands(t *testing.T) {
	var g Guesses
	held := 0
	for n := range 500 {
		held += g.Note(bytes.Fields([]byte("get "+strings.Repeat("k", n+1))), make([]byte, 1000))
	}
	held += g.Note(bytes.Fields([]byte("exists k")), make([]byte, 1000))
	if g.For(bytes.Fields([]byte("exists other"))) == nil || held > 3*guessBytesPerSignature {
		t.Errorf("no guess, or %d bytes are too many", held)
	}
}
