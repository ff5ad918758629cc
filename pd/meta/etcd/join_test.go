package etcd

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/net/listen"
)

func TestAJoinWaitsUntilAMemberListsIt(t *testing.T) {
	ports, err := listen.FreePorts(3)
	if err != nil {
		t.Fatal(err)
	}
	addr := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	a, err := Start(t.Context(), Config{Name: "a", Dir: t.TempDir(), ClientAddr: addr(0), PeerAddr: addr(1)})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(context.Background())
	<-a.Ready()
	var joining Config
	self := joining.url(addr(1))
	timesOut := func(limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		began := time.Now()
		joining.awaitListing(ctx, &etcdserverpb.Member{ClientURLs: []string{joining.url(addr(0))}}, self)
		return time.Since(began) >= limit*9/10
	}
	if !timesOut(300 * time.Millisecond) {
		t.Error("it took the former member at its address for itself")
	}

	self = joining.url(addr(2))
	client, err := Dial([]string{addr(0)}, joining.TLS, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := joining.add(t.Context(), client, self); err != nil {
		t.Fatal(err)
	}
	if timesOut(aliveTimeout) {
		t.Error("it waited for a member that lists it")
	}
}
