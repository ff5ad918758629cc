package target_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miruload/target"
	"github.com/miruvor/miruvor/tools/miruload/target/targettest"
)

func open(t *testing.T, name string, o target.Options) target.KV {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	kv, err := target.Open(dial.NewContext(ctx, nettest.Dial), name, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kv.Close() })
	return kv
}

func TestTheMiruvorTargetReadsItsWrites(t *testing.T) {
	for _, name := range []string{"miruvor", "miruvor-unary"} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				r := targettest.NewRouter(t)
				kv := open(t, name, target.Options{Endpoints: []string{r.Addr}, Callers: 1})
				readsBack(t, kv)
				scans(t, kv)

				r.Refuse(kvpb.Reason_REASON_TOO_LARGE)
				explains(t, kv, target.Failure{Refused: true, Reason: "refused TOO_LARGE"})
				r.Refuse(kvpb.Reason_REASON_LEADERSHIP_LOST)
				explains(t, kv, target.Failure{Reason: "unknown LEADERSHIP_LOST"})
			})
		})
	}
}

// readsBack is what every target must do.
func readsBack(t *testing.T, kv target.KV) {
	t.Helper()
	ctx := t.Context()
	if _, found, err := kv.Get(ctx, []byte("nothing")); found || err != nil {
		t.Errorf("a key that is not there: %v, %v", found, err)
	}
	for i := range 20 {
		key, value := fmt.Appendf(nil, "key-%02d", i), fmt.Appendf(nil, "value %d", i)
		if err := kv.Put(ctx, key, value); err != nil {
			t.Fatal(err)
		}
		if got, found, err := kv.Get(ctx, key); err != nil || !found || !bytes.Equal(got, value) {
			t.Fatalf("%s holds %q, %v, %v", key, got, found, err)
		}
	}
	f, ok := kv.(target.Filler)
	if !ok {
		return
	}
	var keys, values [][]byte
	for i := range f.FillBatch() {
		keys = append(keys, fmt.Appendf(nil, "filled-%03d", i))
		values = append(values, fmt.Appendf(nil, "%d", i))
	}
	if err := f.Fill(ctx, keys, values); err != nil {
		t.Fatal(err)
	}
	last := len(keys) - 1
	if got, _, err := kv.Get(ctx, keys[last]); err != nil || !bytes.Equal(got, values[last]) {
		t.Errorf("%s holds %q, %v", keys[last], got, err)
	}
}

func scans(t *testing.T, kv target.KV) {
	t.Helper()
	if n, err := kv.Scan(t.Context(), []byte("key-1"), 5); err != nil || n != 5 {
		t.Errorf("scanned %d records, %v", n, err)
	}
}

func explains(t *testing.T, kv target.KV, want target.Failure) {
	t.Helper()
	err := kv.Put(t.Context(), []byte("key"), []byte("value"))
	if err == nil {
		t.Fatalf("a put was not %s", want.Reason)
	}
	if got := kv.Explain(err); got != want {
		t.Errorf("explained as %+v, want %+v", got, want)
	}
}

func TestOpenFailsWithoutAServer(t *testing.T) {
	ports, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprint("127.0.0.1:", ports[0])
	for _, name := range target.Names() {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		kv, err := target.Open(ctx, name, target.Options{Endpoints: []string{addr}, Callers: 1})
		cancel()
		if err == nil {
			kv.Close()
			t.Errorf("%s connected without a server", name)
		} else if !strings.Contains(err.Error(), name) {
			t.Errorf("%s: the error does not name the target: %v", name, err)
		}
	}
}

func TestEachTargetHasItsDefaultPort(t *testing.T) {
	ports := map[string]int{
		"miruvor": 7400, "miruvor-unary": 7400, "miruvor-redis": 7401, "miruvor-http": 7402, "redis": 6379, "etcd": 2379, "oxia": 6648, "oxia-unbatched": 6648,
	}
	for _, name := range target.Names() {
		if got, want := target.DefaultEndpoint(name), fmt.Sprint("localhost:", ports[name]); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestUnknownTargetsAndMissingEndpoints(t *testing.T) {
	if _, err := target.Open(t.Context(), "mongo", target.Options{Endpoints: []string{"x"}}); err == nil || !strings.Contains(err.Error(), "redis") {
		t.Errorf("the choices are not named: %v", err)
	}
	if _, err := target.Open(t.Context(), "etcd", target.Options{}); err == nil || !strings.Contains(err.Error(), "--endpoints") {
		t.Errorf("the remedy is not named: %v", err)
	}
}
