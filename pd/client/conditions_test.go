package client

import (
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc/status"
)

func TestATakeoverIsRecognizedWhateverItsWords(t *testing.T) {
	received := func(err error) error { return status.Convert(err).Err() }
	for err, want := range map[error]bool{
		received(takingOver.Err("new words")):                 true,
		fmt.Errorf("a call: %w", takingOver.Err("new words")): true,
		received(NoneReached.Err("new words")):                false,
		nil:                                                   false,
	} {
		if TakingOver(err) != want || Refused(err) {
			t.Errorf("%v: taking over is %v", err, !want)
		}
	}
	if !NoneReached.Holds(roundFailed{error: io.EOF, last: received(NoneReached.Err("new words"))}) {
		t.Error("a round has lost the condition of its failure")
	}
}
