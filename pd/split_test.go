package pd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestWhichNamespacesMayBeIsolated(t *testing.T) {
	policy := access.Compile(&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{
		{Name: "shop", Id: 1}, {Name: "wide", Id: 2, Spread: true}, {Name: "old", Id: 3, Removing: true},
	}})
	for _, c := range []struct {
		name           string
		beforeCreation bool
		mode, want     string
	}{
		{"shop", false, pdpb.ModeStandby, "<nil>"},
		{"new", true, pdpb.ModeReadOnly, "<nil>"},
		{"new", true, pdpb.ModeStandby, "read-only standby"},
		{"new", false, pdpb.ModeReadWrite, "does not exist"},
		{"wide", false, pdpb.ModeReadWrite, "is spread"},
		{"old", false, pdpb.ModeReadWrite, "is being removed"},
		{"", true, pdpb.ModeReadWrite, "not a valid name"},
	} {
		err := checkIsolable(&pdpb.IsolateNamespaceRequest{Name: c.name, BeforeCreation: c.beforeCreation}, policy, c.mode)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestNoShardIsPreparedForANamespaceThatCannotBeCreated(t *testing.T) {
	record := &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED}
	for id := range uint64(1000) {
		record.Namespaces = append(record.Namespaces, &pdpb.Namespace{Name: fmt.Sprint("n", id), Id: id + 1})
	}
	err := checkIsolable(&pdpb.IsolateNamespaceRequest{Name: "new", BeforeCreation: true}, access.Compile(record), pdpb.ModeReadWrite)
	if !strings.Contains(fmt.Sprint(err), "at most 1000 namespaces") {
		t.Errorf("got %v", err)
	}
}

func TestASplitIsAnOperationThatSurvivesAFailoverAndCanBeCancelled(t *testing.T) {
	a := startOn(t, member.Client(t), Config{Name: "a", Shards: 1, InitialStores: 3})
	waitLeads(t, a)
	b := startOn(t, member.Client(t), Config{Name: "b"})
	drivers := []string{a.Addr(), b.Addr()}
	for i := range 3 {
		s := newFakeStore(t, drivers, fmt.Sprint("dir-", i)) // it ignores the split, which stays at its first step
		s.run()
	}
	c := open(t, drivers...)
	waitRunning(t, c, 1)
	conn, err := grpc.NewClient(a.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	split := pdpb.NewPlacementClient(conn).SplitShard

	waittest.Until(t, "a dry run succeeds", func() bool {
		dry, err := split(slowCall(t), &pdpb.SplitShardRequest{Shard: 1, DryRun: true})
		return err == nil && dry.Operator.Number == 0
	})
	var op *pdpb.Operator
	for range 2 {
		resp, err := split(slowCall(t), &pdpb.SplitShardRequest{Shard: 1, Nonce: 5})
		if op = resp.GetOperator(); err != nil || !slices.Equal(op.Children, []uint64{2, 3}) || op.Step != 1 {
			t.Fatalf("began %v: %v", op, err)
		}
	}

	a.stop(t)
	waitLeads(t, b)
	list, err := c.Placement().ListOperators(slowCall(t), 0)
	if err != nil || len(list.Running) != 1 || list.Running[0].Number != op.Number {
		t.Fatalf("after the failover: %v, %v", list, err)
	}
	for range 2 {
		if err := c.Placement().CancelOperator(slowCall(t), &pdpb.CancelOperatorRequest{Number: op.Number}); err != nil {
			t.Fatal(err)
		}
	}
	list, err = c.Placement().ListOperators(slowCall(t), 5)
	if err != nil || len(list.Running) != 0 || len(list.History) != 1 || list.History[0].Outcome != "cancelled: by an administrator" {
		t.Errorf("after the cancellation: %v, %v", list, err)
	}
}
