package collection

import (
	"bytes"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/threshold"
)

func TestAnyOpOnAStringIgnoresItsChunks(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.SliceOfN(rapid.Byte(), 9, 40).Draw(t, "value")
		t.Repeat(map[string]func(*rapid.T){"op": func(t *rapid.T) {
			op := drawOp(t, Chunked)
			whole, err := Run(&op, Stored{Exists: true, Body: value})
			chunked, _ := Run(&op, Stored{Exists: true, Type: Chunked, Body: ChunkedHead(len(value)), Nodes: Undivided(value)})
			if err != nil || !bytes.Equal(whole.Reply, chunked.Reply) || !reflect.DeepEqual(whole.Patches, chunked.Patches) {
				t.Fatalf("%s gives %+v on one record (%v), and %+v on chunks", op.Code, whole, err, chunked)
			}
			if len(whole.Patches) > 0 && !op.Code.Writes() {
				t.Fatalf("%s writes", op.Code)
			}
		}})
	})
}
