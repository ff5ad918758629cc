package optimistic

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// busyReports has reports that never expire, and a writer that keeps adding one and changing another.
type busyReports struct {
	*reports
	// counted is how many renewals and ends of freezes have told the shard to count the claim's time.
	counted atomic.Int32
}

func newBusyReports(t *testing.T) *busyReports {
	r := &busyReports{reports: newReports(t)}
	for n := range reportKeys {
		r.data.Put(string(reportKey(n)), "v")
	}
	start := r.config.Start
	r.config.Start = func(ask *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
		if ask.GetSetFreeze().GetClaimsKeys() {
			r.counted.Add(1)
		}
		start(ask, o, respond)
	}
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() {
		for n := 0; t.Context().Err() == nil; n++ {
			r.put(string(reportKey(0)))
			r.put(fmt.Sprint(shop, "report/1-new", n))
		}
	})
	return r
}

// list does what KEYS does.
func (r *busyReports) list(tx *Tx) error {
	keys, listing := keyspace.WithPrefix([]byte(shop+"report/")), tx.BeginListing()
	for _, record := range r.data.Scan(&kvpb.ScanRequest{}) {
		if !keys.Contains(record.Key) {
			continue
		}
		if err := listing.Add(record); err != nil {
			return err
		}
	}
	return listing.End([]keyspace.Range{keys})
}

// submitWriter starts a job of ann that reads, computes for a second and counts its commit.
func (r *busyReports) submitWriter(read func(*Tx) error) <-chan error {
	j, done := r.job(nil)
	j.Writes = true
	j.Run = func(ctx context.Context, tx *Tx) error {
		if err := read(tx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Second):
			return writes(command.Increment, shop+"report/runs")(tx)
		}
	}
	r.Submit(j)
	return done
}

func getReports(n int) func(*Tx) error {
	return func(tx *Tx) error {
		for i := range n {
			if _, err := tx.Do(getRequest(reportKey(i))); err != nil {
				return err
			}
		}
		return nil
	}
}

// wantOnlyReportsClaimed gives each claim so far to another router, at which bob writes a key that ann may not access.
func (r *reports) wantOnlyReportsClaimed() {
	r.t.Helper()
	r.claimsMu.Lock()
	defer r.claimsMu.Unlock()
	lock, claimsReports := []byte(shop+"billing/lock"), false
	for _, c := range r.claims {
		other := New(Config{})
		other.Claims().Accept(c)
		if other.Claims().OnKey(lock) != nil || other.Queued("bob", [][]byte{lock}) {
			r.t.Fatal("a claim covers the lock")
		}
		claimsReports = claimsReports || other.Claims().OnKey(reportKey(0)) != nil
		other.Claims().Accept(Claim{ID: c.ID})
	}
	if !claimsReports {
		r.t.Error("no claim covers the reports")
	}
}

func TestALongWriterClaimsWithinItsPermissionsAndItsShare(t *testing.T) {
	for _, name := range []string{"few keys", "wide", "KEYS"} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				r, read := newBusyReports(t), getReports(3)
				switch name {
				case "wide":
					r.config.WideAfterKeys, read = 10, getReports(reportKeys)
				case "KEYS":
					read = r.list
				}
				r.wantOneCommit("report/runs", r.submitWriter(read))
				r.wantOnlyReportsClaimed()
				if r.counted.Load() == 0 {
					t.Error("the shard has not counted the claim's time")
				}
			})
		})
	}
}

func TestAWriterWithoutAShareClaimsNothingAndRemembersItsKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := newBusyReports(t)
		r.refusals.Store(1)
		var runs atomic.Int32
		done := r.submitWriter(func(tx *Tx) error {
			if runs.Add(1) <= claimAfter {
				return getReports(5)(tx)
			}
			return getReports(1)(tx) // as if a conflict had cut the run short
		})
		time.Sleep(5 * time.Second) // on the fake clock
		if r.HasClaims() || len(done) > 0 {
			t.Fatal("the job does not wait for its share without a claim")
		}
		r.wantOneCommit("report/runs", done)
		r.claimsMu.Lock()
		defer r.claimsMu.Unlock()
		if slices.ContainsFunc(r.claims, func(c Claim) bool { return c.For > 0 && !slices.Contains(c.Keys, fingerprint(reportKey(4))) }) {
			t.Error("a claim lacks a key of the first round")
		}
	})
}

func TestTheRangesOfAClaimStayInTheirNamespace(t *testing.T) {
	var claims Claims
	claims.Accept(Claim{ID: "root", For: time.Hour, Scope: command.NewFreezeScope("ann", []keyspace.Range{{}})})
	if root, other := len(claims.OnKey([]byte("a"))), len(claims.OnKey([]byte(shop+"a")))+len(claims.OnKey([]byte(spread+"a"))); root != 1 || other != 0 {
		t.Errorf("%d claims cover the root, and %d a namespace", root, other)
	}
	claims.Accept(Claim{ID: "root"})
	if claims.HasKeys() {
		t.Error("the ranges outlast the claim")
	}
}
