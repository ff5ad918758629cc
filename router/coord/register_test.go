package coord_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

func TestObserversSeeEachTermAndNoRenewal(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		election := coord.NewElection(f.kv, "leader", brief)
		next := stepper(t, election.Observe)
		var ids []string
		for range 2 {
			if got := next(); got != (coord.Leader{}) {
				t.Fatalf("%+v leads, want none", got)
			}
			claim := f.claimed(election.Campaign(t.Context(), "ann at home"))
			read, err := election.Leader(t.Context())
			if got := next(); got.Value != "ann at home" || got != read || err != nil {
				t.Fatalf("observed %+v and read %+v, %v", got, read, err)
			}
			ids = append(ids, read.ID)
			f.awaitWrites("leader", f.Applied("leader")+1)
			f.must(claim.Release(t.Context()))
		}
		if ids[0] == ids[1] {
			t.Errorf("two terms have the ID %s", ids[0])
		}
	})
}

func TestMembersFollowRegistrationsAndALostHistory(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		first := f.claimed(coord.Register(t.Context(), f.kv, "api/a", []byte("1"), brief))
		next := stepper(t, func(ctx context.Context) iter.Seq2[map[string][]byte, error] { return coord.Members(ctx, f.kv, "api/") })
		expect := func(want string) {
			t.Helper()
			if got := fmt.Sprintf("%s", next()); got != want {
				t.Fatalf("the members are %s, want %s", got, want)
			}
		}
		expect("map[api/a:1]")
		f.awaitWrites("api/a", 2)
		f.ForgetHistory("api/b", "2")
		expect("map[api/a:1 api/b:2]")
		f.must(first.Release(t.Context()))
		expect("map[api/b:2]")
	})
}

func TestARegistrationLeavesASuccessorWithTheSameValue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		first := f.claimed(coord.Register(t.Context(), f.kv, "api/a", []byte("1"), brief))
		second := f.claimed(coord.Register(t.Context(), f.kv, "api/a", []byte("1"), lasting))
		f.awaitLoss(first)
		f.must(first.Release(t.Context()))
		if f.value("api/a") != "1" {
			t.Fatal("safety violation: the successor's key is gone")
		}
		f.must(second.Release(t.Context()))
		if f.value("api/a") != "" {
			t.Error("the key remains")
		}
	})
}

func TestAKeyStaysRegisteredUntilItsContextEnds(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		losses, ended := make(chan error, 10), make(chan error, 1)
		go func() {
			ended <- coord.StayRegistered(ctx, f.kv, "api/a", []byte("mine"), brief, func(err error) { losses <- err })
		}()
		awaitLoss := func() {
			t.Helper()
			if err := receive(t, losses); !errors.Is(err, coord.ErrLost) {
				t.Errorf("lost with %v", err)
			}
		}
		awaitKey := func() {
			t.Helper()
			waittest.Until(t, "the key is registered", func() bool { return f.value("api/a") == "mine" })
		}
		awaitKey()
		f.loseResponse(isRenewal)
		awaitLoss()
		f.awaitWrites("api/a", f.Applied("api/a")+1)

		other := f.claimed(coord.Register(t.Context(), f.kv, "api/a", []byte("other"), brief))
		awaitLoss()
		f.awaitWrites("api/a", f.Applied("api/a")+2)
		f.must(other.Err()) // it was not replaced in turn
		f.must(other.Release(t.Context()))
		awaitKey()

		f.remove("api/a")
		awaitLoss()
		awaitKey()
		f.awaitWrites("api/a", f.Applied("api/a")+1) // a renewal, so the claim has begun
		cancel()
		if err := receive(t, ended); err != nil || f.value("api/a") != "" {
			t.Errorf("it ended with %v and left %q", err, f.value("api/a"))
		}
	})
}
