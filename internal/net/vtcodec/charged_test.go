package vtcodec_test

import (
	"runtime"
	"testing"
	"weak"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func charge(m vtcodec.Message, b *budget.Budget) any {
	b.ForceAcquire(1)
	return vtcodec.Charge(m, b, 1)
}

func TestFreeingTheBufferReleasesTheCharge(t *testing.T) {
	var b budget.Budget
	sent := &kvpb.GetResponse{Found: true, Value: make([]byte, 5000)}
	data, err := vtcodec.New().Marshal(charge(sent, &b))
	if err != nil {
		t.Fatal(err)
	}
	var got kvpb.GetResponse
	if err := got.UnmarshalVT(data.Materialize()); err != nil || !proto.Equal(&got, sent) || b.Used() != 1 {
		t.Fatalf("%v, %d bytes charged", err, b.Used())
	}
	data.Ref()
	data.Free()
	if b.Used() != 1 {
		t.Fatal("released while the buffer is in use")
	}
	data.Free()
	if b.Used() != 0 {
		t.Fatalf("%d bytes are still charged", b.Used())
	}
}

// The queued buffer must not keep the message alive.
func TestChargedMessageIsCollectableOnceEncoded(t *testing.T) {
	var b budget.Budget
	value := make([]byte, 1<<20)
	gone := weak.Make(&value[0])
	data, err := vtcodec.New().Marshal(charge(&kvpb.GetResponse{Value: value}, &b))
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if gone.Value() != nil {
		t.Error("the value is kept beside its bytes")
	}
	data.Free()
}

// A connection that breaks forgets what was queued for it.
func TestALeakedBufferReleasesTheCharge(t *testing.T) {
	var b budget.Budget
	if _, err := vtcodec.New().Marshal(charge(&kvpb.GetResponse{Value: make([]byte, 5000)}, &b)); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the charge is released", func() bool {
		runtime.GC()
		return b.Used() == 0
	})
}
