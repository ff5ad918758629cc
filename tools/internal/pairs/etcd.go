package pairs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/dial"
)

// etcdName is the namespace that a router serves by default.
const etcdName = "etcd"

// etcdLeased is the key of a lease with longTTL.
const etcdLeased = "leased"

// etcdClient is the part of the workload that puts new keys into an etcd. It is safe for concurrent use.
type etcdClient struct {
	ctx   context.Context
	conn  *grpc.ClientConn
	token string

	mu      sync.Mutex
	begun   int
	written []string
	highest int64
	// repeated describes the first put whose revision was not above all earlier ones.
	repeated error
}

func (t *trial) addEtcd(token string) error {
	if err := t.miructl("namespace", "create", etcdName, "--etcd"); err != nil {
		return err
	}
	conn, err := dial.GRPC("passthrough:///"+t.router.EtcdAddr(),
		t.site.Dial().Option(), grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Reconnect(writeInterval, writeInterval))
	if err != nil {
		return err
	}
	context.AfterFunc(t.ctx, func() { conn.Close() })
	t.etcd = &etcdClient{ctx: t.ctx, conn: conn, token: token}
	return nil
}

func (t *trial) leaseEtcdKey() error {
	e := t.etcd
	return e.loggedIn(func(ctx context.Context) error {
		lease, err := pb.NewLeaseClient(e.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(longTTL / time.Second)})
		if err == nil {
			_, err = pb.NewKVClient(e.conn).Put(ctx, &pb.PutRequest{Key: []byte(etcdLeased), Lease: lease.ID})
		}
		return err
	})
}

func (e *etcdClient) loggedIn(call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(e.ctx, routerTimeout)
	defer cancel()
	login, err := pb.NewAuthClient(e.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "admin", Password: e.token})
	if err == nil {
		err = call(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, login.Token))
	}
	if err != nil {
		return fmt.Errorf("the etcd: %w", err)
	}
	return nil
}

func (e *etcdClient) run() {
	for {
		select {
		case <-e.ctx.Done():
			return
		case <-time.After(applicationInterval):
		}
		_ = e.put() // faults make writes fail
	}
}

func (e *etcdClient) put() error {
	e.mu.Lock()
	e.begun++
	key, before := fmt.Sprint("key-", e.begun), e.highest
	e.mu.Unlock()
	return e.loggedIn(func(ctx context.Context) error {
		r, err := pb.NewKVClient(e.conn).Put(ctx, &pb.PutRequest{Key: []byte(key)})
		if err != nil {
			return err
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		if r.Header.Revision <= before && e.repeated == nil {
			e.repeated = Violation(fmt.Sprintf("the etcd has given revision %d after %d", r.Header.Revision, before))
		}
		e.written, e.highest = append(e.written, key), max(e.highest, r.Header.Revision)
		return nil
	})
}

// audit fails unless the etcd takes a put. It counts the acknowledged keys that are lost, and the leases that have ended early.
func (e *etcdClient) audit() (lost, expired int, _ error) {
	if err := e.put(); err != nil {
		return 0, 0, err
	}
	e.mu.Lock()
	written, repeated := slices.Clone(e.written), e.repeated
	e.mu.Unlock()
	if repeated != nil {
		return 0, 0, repeated
	}
	var served []string
	err := e.loggedIn(func(ctx context.Context) error {
		r, err := pb.NewKVClient(e.conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true})
		for _, kv := range r.GetKvs() {
			served = append(served, string(kv.Key))
		}
		return err
	})
	return len(without(written, served)), len(without([]string{etcdLeased}, served)), err
}
