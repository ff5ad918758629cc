package optimistic

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// prefixRights lets a user access the keys with one of the prefixes.
type prefixRights []string

func (p prefixRights) RangeAround(key []byte) keyspace.Range {
	if i := slices.IndexFunc(p, func(prefix string) bool { return strings.HasPrefix(string(key), prefix) }); i >= 0 {
		return keyspace.WithPrefix([]byte(p[i]))
	}
	return keyspace.Between(key, append(slices.Clip(key), 0))
}

const reportKeys = 400

func reportKey(n int) []byte { return fmt.Append(nil, shop, "report/", n) }

// reports has keys of which one expires every 100 ms, and passes the freezes of jobs on to its shard.
type reports struct {
	*starvation
	// refusals is how many freezes are yet refused for the user's share.
	refusals atomic.Int32
	scopes   []command.FreezeScope
}

func newReports(t *testing.T) *reports {
	r := &reports{starvation: newStarvation(t, 0)}
	for n := range reportKeys {
		expiry := &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(100*n + 30)}}
		r.data.Do(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: reportKey(n), Value: []byte("v"), Expiry: expiry}}})
	}
	r.config.Announce = func(c Claim) {
		r.claimsMu.Lock()
		defer r.claimsMu.Unlock()
		r.claims = append(r.claims, c)
		r.Claims().Accept(c)
	}
	r.config.StartTxn = func(ask *kvpb.Request, o transact.Options, respond func(transact.Result)) {
		ask = &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: ask.GetTxn()}}, FreezeId: o.FreezeID}
		respond(transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: r.data.Do(ask).GetLargeTxn().GetTxn()}}})
	}
	r.config.Start = func(ask *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
		ask.FreezeId = o.FreezeID
		if scope := ask.GetSetFreeze().GetScope(); scope != nil {
			if r.refusals.Add(-1) >= 0 {
				d := kvpb.Detail(kvpb.Reason_REASON_QUOTA_EXCEEDED, "planned")
				d.RetryAfterMs = 12_000
				respond(kvpb.ErrorResponse(d))
				return
			}
			r.scopes = append(r.scopes, command.FreezeScope(scope))
		}
		respond(r.data.Do(ask))
	}
	return r
}

// job reads all reports, computes for 4 s, and ends with "last".
func (r *reports) job(last func(*Tx) error) (*Job, <-chan error) {
	done := make(chan error, 1)
	return &Job{
		Context: r.t.Context(), User: "ann", Keys: [][]byte{reportKey(0)}, Rights: prefixRights{shop + "report/"},
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
		Run: func(ctx context.Context, tx *Tx) error {
			for n := range reportKeys {
				if _, err := tx.Do(getRequest(reportKey(n))); err != nil {
					return err
				}
			}
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-time.After(4 * time.Second):
				return last(tx)
			}
		},
	}, done
}

func (r *reports) wantOnlyReportsFrozen() {
	r.t.Helper()
	for _, scope := range r.scopes {
		f := command.Freeze{Prefix: "{__ns:shop__}", Scope: scope}
		if scope.User() != "ann" || !f.Covers(reportKey(reportKeys-1)) || f.Covers([]byte(shop+"billing/lock")) {
			r.t.Errorf("the scope is %q", scope)
		}
	}
	if len(r.scopes) == 0 {
		r.t.Error("nothing was frozen")
	}
}

func TestAJobThatOnlyReadsRunsFromASnapshotAndHoldsBackNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := newReports(t)
		j, done := r.job(func(*Tx) error { return nil })
		j.Reads = true
		r.Submit(j)
		if err := <-done; err != nil || j.Attempts != 2 || len(r.scopes)+len(r.claims) > 0 {
			t.Errorf("%d attempts, %d freezes and %d claims: %v", j.Attempts, len(r.scopes), len(r.claims), err)
		}
	})
}

func TestAJobThatWritesAfterASnapshotIsComparedAndFreezesWhatItHasRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := newReports(t)
		j, done := r.job(writes(command.Increment, shop+"report/runs"))
		j.Reads = true
		r.Submit(j)
		r.wantOneCommit("report/runs", done)
		r.wantOnlyReportsFrozen()
	})
}

func TestAReaderWithoutASnapshotClaimsNothingBeyondItsPermissions(t *testing.T) {
	for _, wideAfterKeys := range []int{MaxKeys, 10} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			r := newReports(t)
			r.config.WideAfterKeys = wideAfterKeys
			j, done := r.job(func(*Tx) error { return nil })
			r.Submit(j)
			if err := <-done; err != nil || len(r.claims) == 0 {
				t.Fatalf("%d claims: %v", len(r.claims), err)
			}
			r.wantOnlyReportsFrozen()
			r.wantOnlyReportsClaimed()
		})
	}
}

func TestAJobWaitsForItsShareWithoutAClaim(t *testing.T) {
	for refusals, commits := range map[int32]bool{1: true, 100: false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			r := newReports(t)
			r.refusals.Store(refusals)
			j, done := r.job(writes(command.Increment, shop+"report/runs"))
			r.Submit(j)
			time.Sleep(5 * time.Second) // on the fake clock
			if r.HasClaims() {
				t.Error("the job has kept its claim")
			}
			if err := <-done; (err == nil) != commits || (!commits && !hadNoEffect(err)) || j.Waits.Longest().GetCause() != kvpb.Wait_CAUSE_FREEZE_SHARE {
				t.Errorf("after %d refusals it has waited for %v: %v", refusals, j.Waits.Longest(), err)
			}
		})
	}
}

func TestRangesFitAScopeAndStayWithinThePermissions(t *testing.T) {
	many := make(prefixRights, 2*command.MaxFreezeRanges)
	for i := range many {
		many[i] = fmt.Sprint("p", i, "/")
	}
	for _, c := range []struct {
		rights    prefixRights
		keyBytes  int
		coversAll bool
	}{{prefixRights{"a/", "c/"}, 0, true}, {prefixRights{"a/", "c/"}, 3000, true}, {many, 0, false}} {
		var keys []keyspace.Range
		for n := range 1000 {
			key := fmt.Sprint(c.rights[n%len(c.rights)], n, strings.Repeat("x", c.keyBytes))
			keys = append(keys, keyspace.Between([]byte(key), []byte(key+"\x00")))
		}
		ranges := fitRanges(slices.Clone(keys), c.rights)
		begin := command.Command{
			Kind: command.SetFreeze, Key: []byte("k"), FreezeID: 1, Number: int64(command.BeginScopedFreeze), Value: []byte(command.NewFreezeScope("ann", ranges)),
		}
		if err := begin.Validate(); err != nil {
			t.Error(err)
		}
		if slices.ContainsFunc(ranges, func(r keyspace.Range) bool { return !c.rights.RangeAround(r.Start).Covers(r) }) {
			t.Errorf("%q exceed the permissions", ranges)
		}
		if c.coversAll && slices.ContainsFunc(keys, func(key keyspace.Range) bool { return len(key.Within(ranges)) == 0 }) {
			t.Errorf("%q lack a key", ranges)
		}
	}
}
