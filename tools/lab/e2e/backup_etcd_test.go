package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcdImage is what a client sees of an etcd.
type etcdImage struct {
	revision int64
	// contents has the keys with their revisions, and the leases with their keys.
	contents string
}

// writeEtcd adds two leases and some history to an etcd, and compacts a part of that. Each round also changes the keys and
// leases of the previous one.
func writeEtcd(ctx context.Context, t *testing.T, client *clientv3.Client, round string) etcdImage {
	t.Helper()
	previous, err := client.Get(ctx, "leased/", clientv3.WithPrefix())
	expectNoError(t, err)
	if previous.Count > 0 {
		_, err := client.Revoke(ctx, clientv3.LeaseID(previous.Kvs[0].Lease))
		expectNoError(t, err)
		left, err := client.Get(ctx, "leased/", clientv3.WithPrefix())
		if expectNoError(t, err); left.Count != 0 {
			t.Fatalf("a revoked lease leaves %v", left.Kvs)
		}
	}
	_, err = client.Grant(ctx, 7200)
	expectNoError(t, err)
	lease, err := client.Grant(ctx, 3600)
	expectNoError(t, err)
	leased := clientv3.WithLease(lease.ID)
	for i, op := range []clientv3.Op{
		clientv3.OpPut("changed", "old"),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("leased/a", round, leased), clientv3.OpPut("leased/b", "", leased), clientv3.OpPut("deleted", round)}, nil),
		clientv3.OpPut("changed", round),
		clientv3.OpPut("binary\x00\xff"+round, "\x00\xff"),
		clientv3.OpDelete("deleted"),
	} {
		r, err := client.Do(ctx, op)
		if err == nil && i == 0 {
			_, err = client.Compact(ctx, r.Put().Header.Revision)
		}
		expectNoError(t, err)
	}
	return imageOfEtcd(ctx, t, client)
}

func imageOfEtcd(ctx context.Context, t *testing.T, client *clientv3.Client) etcdImage {
	t.Helper()
	all, err := client.Get(ctx, "", clientv3.WithPrefix())
	expectNoError(t, err)
	leases, err := client.Leases(ctx)
	expectNoError(t, err)
	image := etcdImage{all.Header.Revision, fmt.Sprintln(all.Kvs)}
	for _, l := range leases.Leases {
		lease, err := client.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		expectNoError(t, err)
		image.contents += fmt.Sprintf("lease %x of %d s, running: %t, with %q\n", l.ID, lease.GrantedTTL, lease.TTL > 0, lease.Keys)
	}
	return image
}

// expectJumpedEtcd checks a restored or promoted etcd. The revision of "want" is the latest that any client has seen.
func expectJumpedEtcd(ctx context.Context, t *testing.T, client *clientv3.Client, want etcdImage) {
	t.Helper()
	if got := imageOfEtcd(ctx, t, client); got.contents != want.contents || got.revision < want.revision+1000 {
		t.Fatalf("safety violation: the etcd has %v\nwant a jump above %v", got, want)
	}
	_, err := client.Get(ctx, "changed", clientv3.WithRev(want.revision))
	watched := <-client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(want.revision+1))
	if !errors.Is(err, rpctypes.ErrCompacted) || !errors.Is(watched.Err(), rpctypes.ErrCompacted) {
		t.Fatalf("safety violation: before the jump, a read gets %v, and a watch %+v", err, watched)
	}
}

// etcdTenant is the token of the tenant "k8s", which a standby must accept after its promotion too.
type etcdTenant string

func (r *region) addEtcd() etcdTenant {
	return etcdTenant(strings.TrimSpace(r.use().ctl("namespace", "create", "k8s", "--etcd", "--with-user")))
}

// in logs in at a region, and waits until its etcd serves.
func (token etcdTenant) in(r *region, use func(context.Context, *clientv3.Client)) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Minute)
	defer cancel()
	var client *clientv3.Client
	eventually(r.t, time.Minute, "the etcd", func() (err error) {
		if client, err = token.connect(ctx, r); err == nil {
			if _, err = client.Get(ctx, "changed"); err != nil {
				client.Close()
			}
		}
		return err
	})
	defer client.Close()
	use(ctx, client)
}

func (token etcdTenant) connect(ctx context.Context, r *region) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Context: ctx, Endpoints: []string{r.etcdAddr}, TLS: r.encryption.Clone(), Username: "k8s", Password: string(token), Logger: zap.NewNop(),
	})
}

func (token etcdTenant) write(r *region, round string) (image etcdImage) {
	r.t.Helper()
	token.in(r, func(ctx context.Context, client *clientv3.Client) { image = writeEtcd(ctx, r.t, client, round) })
	return image
}

func (token etcdTenant) expectJump(r *region, want etcdImage) {
	r.t.Helper()
	token.in(r, func(ctx context.Context, client *clientv3.Client) { expectJumpedEtcd(ctx, r.t, client, want) })
}

// undoMistake returns the etcd to a time in the middle of its region's chain of deltas.
func (token etcdTenant) undoMistake(r *region) {
	want := token.write(r, "before the mistake")
	at := r.use().awaitDelta().Add(time.Millisecond)
	want.revision = token.write(r, "a mistake").revision
	r.awaitDelta()
	r.run("backup restore --namespace k8s --replace --yes --at " + at.Format(time.RFC3339Nano) + r.source())
	token.expectJump(r, want)
}

func (token etcdTenant) expectStandby(r *region) {
	client, err := token.connect(r.t.Context(), r)
	if err == nil {
		defer client.Close()
		_, err = client.Get(r.t.Context(), "changed")
	}
	expectText(r.t, fmt.Sprint(err), "standby")
}
