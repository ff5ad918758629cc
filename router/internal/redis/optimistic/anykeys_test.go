package optimistic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// cluster is a Runner whose keys lie in the shard with the number of their first byte.
type cluster struct {
	*Runner
	t    *testing.T
	data *fsmtest.Store
	// instead may answer a request in place of the shards.
	instead func(*kvpb.Request) *transact.Result

	mu      sync.Mutex
	reads   []string
	commits []*kvpb.TxnRequest

	// claimsMu is separate because a claim may be refreshed while a slow request holds mu.
	claimsMu sync.Mutex
	claims   []Claim
}

func newCluster(t *testing.T) *cluster {
	t.Cleanup(func() { time.Sleep(2 * idleTime) }) // on the fake clock, until the idle goroutines end
	c := &cluster{t: t, data: fsmtest.NewStore(fsmtest.Options{}), instead: func(*kvpb.Request) *transact.Result { return nil }}
	c.Runner = New(Config{
		Budget: &budget.Budget{Max: 1 << 30}, CacheBytes: 1 << 22, RetryTime: time.Hour,
		Start:    func(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) { respond(c.do(r).Response) },
		StartTxn: func(r *kvpb.Request, _ transact.Options, respond func(transact.Result)) { respond(c.do(r)) },
		ShardOf:  func(key []byte) ident.ShardID { return ident.ShardID(key[0]) },
		Announce: func(claim Claim) {
			c.claimsMu.Lock()
			defer c.claimsMu.Unlock()
			c.claims = append(c.claims, claim)
		},
	})
	return c
}

func (c *cluster) do(r *kvpb.Request) transact.Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	if get := r.GetGet(); get != nil {
		c.reads = append(c.reads, string(get.Key))
	} else if r.GetTxn() != nil {
		c.commits = append(c.commits, r.GetTxn())
	}
	if result := c.instead(r); result != nil {
		return *result
	}
	return c.apply(r)
}

func (c *cluster) apply(r *kvpb.Request) transact.Result {
	if r.GetTxn() == nil {
		return transact.Result{Response: withWork(c.data.Do(r))}
	}
	got := c.data.Do(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: r.GetTxn()}}}).GetLargeTxn()
	result := transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: got.Txn}}}
	if !got.Txn.Succeeded {
		result.Conflict = new(partition.Hash(got.FailedHash))
	}
	return result
}

// withWork adds roughly the work that a store would report.
func withWork(r *kvpb.Response) *kvpb.Response {
	if extra := work.Bytes(r.SizeVT()) + work.Units(r.GetFetchNodes().SizeVT()); extra >= work.Request {
		r.Work = uint32(extra)
	}
	return r
}

func failure(reason kvpb.Reason, shard byte) *transact.Result {
	d := kvpb.Detail(reason, "planned")
	d.Shard = uint64(shard)
	return &transact.Result{Response: kvpb.ErrorResponse(d)}
}

// start submits a job that declares some keys.
func (c *cluster) start(declared string, run func(*Tx) error) <-chan error {
	done := make(chan error, 1)
	j := &Job{
		Context: c.t.Context(), Run: func(_ context.Context, tx *Tx) error { return run(tx) },
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
	}
	for key := range strings.FieldsSeq(declared) {
		j.Keys = append(j.Keys, []byte(key))
	}
	c.Submit(j)
	return done
}

// hold starts a job that keeps its queue busy for a second.
func (c *cluster) hold(declared string) {
	c.start(declared, func(*Tx) error {
		time.Sleep(time.Second) // a slow job, on the fake clock
		return nil
	})
	synctest.Wait()
}

// writes returns a function that applies one operation to some keys.
func writes(op command.Kind, keys string) func(*Tx) error {
	return func(tx *Tx) error {
		for key := range strings.FieldsSeq(keys) {
			w := write.Write{Op: op, Key: []byte(key), Number: 1}
			if _, err := tx.Do(w.Request()); err != nil {
				return err
			}
		}
		return nil
	}
}

// inOneRound increments the keys of each job. All declare "a" and no other key. It returns the
// reasons of their errors, and the values of a, b and c.
func (c *cluster) inOneRound(jobs ...string) string {
	c.hold("a")
	var results []<-chan error
	for _, keys := range jobs {
		results = append(results, c.start("a", writes(command.Increment, keys)))
	}
	var words []string
	for _, done := range results {
		word := "ok"
		if err := <-done; err != nil {
			word = strings.TrimPrefix(kvpb.DetailOf(err).GetReason().String(), "REASON_")
		}
		words = append(words, word)
	}
	return fmt.Sprintf("%s a=%s b=%s c=%s", words, c.data.Get("a").Value, c.data.Get("b").Value, c.data.Get("c").Value)
}

func usesKey(r *kvpb.Request, want string) bool {
	for key := range write.TxnKeys(r.GetTxn()) {
		if string(key) == want {
			return true
		}
	}
	return false
}

func TestOneJobDoesNotFailItsRound(t *testing.T) {
	for name, fails := range map[string]func(*kvpb.Request) bool{
		"read":   func(r *kvpb.Request) bool { return string(r.GetGet().GetKey()) == "b" },
		"commit": func(r *kvpb.Request) bool { return usesKey(r, "b") },
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newCluster(t)
			c.instead = func(r *kvpb.Request) *transact.Result {
				if fails(r) {
					return failure(kvpb.Reason_REASON_NO_QUORUM, 'b')
				}
				return nil
			}
			if got := c.inOneRound("a", "a b", "a c", "b"); got != "[ok NO_QUORUM ok NO_QUORUM] a=2 b= c=1" {
				t.Errorf("after a failed %s: %s", name, got)
			}
		})
	}
}

func TestNoJobRunsAgainAfterAnUnknownOutcome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			if !usesKey(r, "b") {
				return nil
			}
			c.apply(r)
			return failure(kvpb.Reason_REASON_DEADLINE_PASSED, 'b')
		}
		if got := c.inOneRound("a", "a b", "c"); got != "[DEADLINE_PASSED DEADLINE_PASSED DEADLINE_PASSED] a=2 b=1 c=1" {
			t.Errorf("safety violation: %s", got)
		}
	})
}

func TestAJobJoinsTheOldestQueueThatHoldsOneOfItsHashes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.hold("a")
		c.hold("b")
		results := []<-chan error{
			c.start("b c a", writes(command.Increment, "c")),
			c.start("d c", writes(command.Increment, "c d")),
			c.start("a", writes(command.Increment, "a")),
			c.start("b", writes(command.Increment, "b")),
		}
		for _, done := range results {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		var sizes []int
		for _, txn := range c.commits {
			sizes = append(sizes, len(txn.ThenOps))
		}
		if slices.Sort(sizes); !slices.Equal(sizes, []int{1, 4}) || len(c.assigned.byUser) > 0 {
			t.Errorf("the commits wrote %v keys, and these assignments remain: %v", sizes, c.assigned.byUser)
		}
	})
}

func TestAJobNeitherReadsNorComparesAKeyThatItOnlyOverwrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		if err := <-c.start("a", writes(command.Put, "a b c")); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(c.reads, []string{"a"}) || len(c.commits[0].Compare) > 0 || c.data.Len() != 3 {
			t.Errorf("it read %v and committed %v", c.reads, c.commits)
		}
	})
}

// The clock of b's shard is an hour behind, and that of c's is not known.
func TestTheTTLsOfEachHashCountFromTheTimeOfItsShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const now, hour = 1 << 50, 3_600_000
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			shardMs := map[string]uint64{"a": now, "b": now - hour}[string(r.GetGet().GetKey())]
			switch {
			case r.GetTxn() != nil:
				return &transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{Succeeded: true}}}}
			case shardMs == 0:
				return nil
			}
			got := &kvpb.GetResponse{Found: true, Version: 1, ExpiryMs: shardMs + 9, TtlMs: 9}
			return &transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}}
		}
		<-c.start("a b c", func(tx *Tx) error {
			for _, key := range [][]byte{[]byte("a"), []byte("b"), []byte("c")} {
				got, _ := tx.Do(getRequest(key))
				tx.SawTTL(key)
				put := write.Write{Op: command.Put, Key: key, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: got.GetGet().TtlMs + 1}}}
				tx.Do(put.Request())
			}
			return nil
		})
		got := map[string][2]uint64{}
		for _, op := range c.commits[0].ThenOps {
			w := write.Of(op.GetWrite())
			got[string(w.Key)] = [2]uint64{w.Expiry.GetAtMs(), w.Expiry.GetTtlMs()}
		}
		if got["a"] != [2]uint64{now + 10, 0} || got["b"] != [2]uint64{now - hour + 10, 0} || got["c"] != [2]uint64{0, 1} {
			t.Errorf("absolute and relative expiries: %v", got)
		}
	})
}

func lockAt(key string) *transact.Result {
	result := failure(kvpb.Reason_REASON_BUSY, key[0])
	result.Conflict = new(partition.Of([]byte(key)))
	return result
}

// claimed lists the claims so far by key, with a minus for an end.
func (c *cluster) claimed() (text string) {
	synctest.Wait()
	for _, claim := range c.claims {
		if claim.For == 0 {
			text += "-"
			continue
		}
		text += "+"
		for _, key := range []string{"a", "b", "c", "d"} {
			if slices.Contains(claim.Hashes, hashes(key)[0]) {
				text += key
			}
		}
	}
	return text
}

func hashes(key string) []partition.Hash { return []partition.Hash{partition.Of([]byte(key))} }

func TestARoundClaimsItsKeysAndThoseOfItsConflicts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			switch n := len(c.commits); {
			case r.GetTxn() != nil && n <= 2:
				c.data.Put("b", "7")
			case r.GetTxn() != nil && n == 3:
				return lockAt("d")
			}
			return nil
		}
		if got := c.inOneRound("a b c"); got != "[ok] a=1 b=8 c=1" || c.claimed() != "+ab+abd-" {
			t.Errorf("%s after the claims %s", got, c.claimed())
		}
	})
}

func TestARoundWaitsForTheClaimsOnEveryHashThatItWrites(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, began := newCluster(t), time.Now()
		c.Claims().Accept(Claim{Hashes: hashes("b"), ID: "other", For: time.Minute})
		for _, job := range []struct {
			keys string
			ends time.Duration
		}{{"a c", 0}, {"a b c", time.Minute}} {
			if err := <-c.start("a", writes(command.Increment, job.keys)); err != nil || time.Since(began) != job.ends {
				t.Errorf("writing %s: %v after %v", job.keys, err, time.Since(began))
			}
		}
	})
}

func TestARoundQueuesUpBehindAClaimBeforeItReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		other := Claim{Hashes: hashes("b"), ID: "~00000000002aOTHER", For: time.Minute}
		c.Claims().Accept(other)
		first := c.start("a b", writes(command.Increment, "a b"))
		synctest.Wait()
		second := c.start("a c", writes(command.Increment, "a c"))
		synctest.Wait()
		if len(c.reads) > 0 || c.claimed() != "+ab" || c.claims[0].ID <= other.ID {
			t.Fatalf("behind a claim, the round has read %v and claimed %v", c.reads, c.claims)
		}
		c.data.Put("b", "7")
		other.For = 0
		c.Claims().Accept(other)
		if err := errors.Join(<-first, <-second); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(c.commits) != 1 || string(c.data.Get("b").Value) != "8" || c.claimed() != "+ab+abc-" {
			t.Errorf("%d commits leave b=%s after the claims %s", len(c.commits), c.data.Get("b").Value, c.claimed())
		}
	})
}

func TestAHashFollowsItsJobsToAnOlderQueueUnlessTheyMustKeepTheirOrder(t *testing.T) {
	for holder, wantOlder := range map[string]bool{"b c": true, "b": false} {
		all := New(Config{}).assigned
		var jobs []*Job
		for _, keys := range []string{"a", holder, "a b", "b d"} {
			j := &Job{Keys: bytes.Fields([]byte(keys))}
			j.declare()
			all.add(j)
			jobs = append(jobs, j)
		}
		if older := jobs[3].queue == jobs[0].queue; older != wantOlder {
			t.Errorf("after a job on %s, the last job is in the older queue: %v", holder, older)
		}
	}
}

func TestARefusedTxnLeavesNoKeyOverwritten(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.data.Put("a", "old")
		put, expire := write.Write{Op: command.Put, Key: []byte("a")}, write.Write{Op: command.Expire, Key: []byte("b"), Expiry: never}
		txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(put.Request()), write.ToTxn(expire.Request())}}
		var seen *kvpb.Response
		<-c.start("a", func(tx *Tx) (err error) {
			tx.Do(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
			seen, err = tx.Do(getRequest(put.Key))
			return err
		})
		if string(seen.GetGet().GetValue()) != "old" || string(c.data.Get("a").Value) != "old" {
			t.Errorf("safety violation: the job saw %v, and left %v", seen, c.data.Get("a"))
		}
	})
}

func TestAContestedKeyFailsOnlyTheJobsThatUseIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			if usesKey(r, "b") {
				time.Sleep(c.config.RetryTime / 3) // on the fake clock
				c.data.Put("b", "7")
			}
			return nil
		}
		if got := c.inOneRound("a", "a b", "c"); got != "[ok BUSY ok] a=1 b=7 c=1" {
			t.Errorf("after conflicts: %s", got)
		}
		c.Claims().Accept(Claim{Hashes: hashes("c"), ID: "other", For: 2 * c.config.RetryTime})
		if got := c.inOneRound("a", "a c", "a"); got != "[ok BUSY ok] a=3 b=7 c=1" {
			t.Errorf("behind a claim: %s", got)
		}
	})
}
