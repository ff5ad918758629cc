package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func someUsers(context.Context) Attachments { return Attachments{UsersAttachment: []byte("ann")} }

func TestAFollowerWithoutUsersRefusesALocationWithThem(t *testing.T) {
	for name, earlier := range map[string][]FollowOptions{
		"in a base of release 0.4": {{Attach: someUsers}},
		"added after the base":     {{}, {Attach: someUsers, Users: true}},
	} {
		x := newFollowed(t)
		for _, o := range earlier {
			x.step(x.backupProcess(o))
		}
		if err := x.backupProcess(FollowOptions{}).step(t.Context()); !strings.Contains(fmt.Sprint(err), "leave out --users=false") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestANewChainIsOfTheSameClusterAndHasTheLastKnownUsers(t *testing.T) {
	x := newFollowed(t)
	foreign := errors.New("wrong cluster")
	f := x.backupProcess(FollowOptions{Users: true, Attach: someUsers, ConfirmCluster: func(context.Context) error { return foreign }})
	x.step(f)
	f.options.Attach = func(context.Context) Attachments { return nil }
	x.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "trimmed")), r.GetPinPage().GetChangedAfter() != nil
	})
	x.do(words("SET", "key", 1))
	if err := f.step(t.Context()); !errors.Is(err, foreign) || len(x.chains()) != 1 {
		t.Fatalf("%d chains after %v", len(x.chains()), err)
	}
	foreign = nil
	x.step(f)
	if chains := x.chains(); len(chains) != 2 || !chains[1].Bases[0].hasUsers {
		t.Errorf("the newest of %d chains lacks the users", len(chains))
	}
}
