package pairs

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// trulyHealthy checks that health says "healthy", and that this is true. Health needs some time to notice a fault, so
// a probe that fails is a Violation only once health has contradicted it for healthLag.
func (t *trial) trulyHealthy() error {
	for began := time.Now(); ; t.pass(healthInterval) {
		if _, err := t.healthy(); err != nil {
			return err
		}
		overdue := time.Since(began) > healthLag
		err := t.probe()
		if err == nil {
			return nil
		}
		if overdue {
			return Violation(fmt.Sprint("health says healthy, but ", err))
		}
		t.logf("the probe fails: %v", err)
	}
}

// probe tries what users expect of a healthy cluster, through the router and on every shard.
func (t *trial) probe() error {
	if err := t.application.writeTTLs(); err != nil {
		return fmt.Errorf("a write fails: %w", err)
	}
	if err := t.application.transact(); err != nil {
		return fmt.Errorf("a cross-shard transaction fails: %w", err)
	}
	if err := t.probeExpiry(); err != nil {
		return fmt.Errorf("expiry fails: %w", err)
	}
	anonymous, cancel := context.WithTimeout(t.ctx, routerTimeout)
	defer cancel()
	if _, err := t.application.kv.Get(anonymous, &kvpb.GetRequest{Key: []byte(applicationPrefix)}); status.Code(err) != codes.Unauthenticated {
		return fmt.Errorf("a client without credentials gets %v", status.Code(err))
	}
	return nil
}

// probeExpiry checks that keys live until their expiry, and no longer. A TTL shows whether a shard's time advances, and
// an absolute expiry whether that time is right.
func (t *trial) probeExpiry() error {
	a := t.application
	ctx, cancel := context.WithTimeout(a.ctx, shortTTL+expiryTolerance+routerTimeout)
	defer cancel()
	expect := func(put *kvpb.PutRequest, found bool, otherwise string) error {
		resp, err := a.kv.Get(ctx, &kvpb.GetRequest{Key: put.Key})
		if err == nil && resp.Found != found {
			return fmt.Errorf("%s, written with %v, %s", put.Key, put.Expiry, otherwise)
		}
		return err
	}
	var puts []*kvpb.PutRequest
	for _, route := range a.routes() {
		absolute := &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: uint64(time.Now().Add(shortTTL).UnixMilli())}}
		for _, expiry := range []*kvpb.Expiry{absolute, expiryAfter(shortTTL)} {
			put := &kvpb.PutRequest{Key: []byte(a.nextKey(route)), Expiry: expiry}
			if _, err := a.kv.Put(ctx, put); err != nil {
				return err
			}
			if err := expect(put, true, "is gone at once"); err != nil {
				return err
			}
			puts = append(puts, put)
		}
	}
	t.pass(shortTTL + expiryTolerance)
	for _, put := range puts {
		if err := expect(put, false, "does not expire"); err != nil {
			return err
		}
	}
	return nil
}
