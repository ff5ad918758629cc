package pd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// repeatedElsewhere says why the other calls can be repeated at a new leader. This test's cluster cannot make them.
var repeatedElsewhere = map[string]string{
	"SplitShard":       "its nonce is in the shard's record",
	"IsolateNamespace": "it takes its next step from the shards' records",
	"RecoverShard":     "it names the attempt, which is in the shard's record",
	"RecoverDrivers":   "recovered drivers say so",
	"RebuildReplica":   "it stores the copy that it has chosen",
	"ReadKeptCopy":     "it changes nothing",
	"DiscardKeptCopy":  "a store ignores a copy that is gone",
	"AcceptDrivers":    "it sets a number",
	"RemoveDriver":     "it uses checkRemoval",
	"SetPassword":      "it sets a password, and miructl reports an unknown outcome if the former one is refused",
}

// All calls take effect, and their responses are lost. A new leader gets each again, through a follower,
// from the moment of its election.
func TestEveryAdministrativeCallCanBeRepeatedAtANewLeader(t *testing.T) {
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 2, timing: cluster.DefaultTiming}
	first := startOn(t, member.Client(t), config)
	m := startMoving(t, config.Addr, 0, 2)
	for _, name := range []string{"repair", "leaders", "balance"} {
		if err := m.client.Placement().SteerScheduler(slowCall(t), &pdpb.SteerSchedulerRequest{Name: name, Pause: true}); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		m.join()
	}
	waitRunning(t, m.client, 2)
	m.join()
	stopFifth := m.join()
	stopFifth()
	_, cut := startRouter(t, first, "gone:1", 0)
	waitRoster(t, first, 1)
	cut()
	policy, err := m.client.GetAccess(slowCall(t))
	if err != nil {
		t.Fatal(err)
	}
	addUser("ann")(policy)
	requests := []proto.Message{
		&pdpb.SteerStoreRequest{Store: 5, Action: pdpb.StoreAction_STORE_ACTION_REMOVE},
		&pdpb.PlanBalanceRequest{},
		&pdpb.RaiseLevelRequest{}, &pdpb.ResetTimeRequest{},
		&pdpb.ChangeShardRequest{Shard: 1, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, Nonce: 1001},
		&pdpb.ChangeShardRequest{Shard: 2, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: 1, Nonce: 1002},
		&pdpb.SetAccessRequest{Policy: policy, Nonce: 1003, KnowsEviction: true},
		&pdpb.ForgetRouterRequest{Addr: "gone:1"},
		&pdpb.ReportBackupRequest{Backup: &pdpb.BackupStatus{Location: "s3://b/kept", IntervalMs: 10_000}},
		&pdpb.ForgetBackupRequest{Location: "s3://b/gone"},
		&pdpb.SetConfigRequest{Name: "limit.operators", Value: "7"},
		&pdpb.SteerSchedulerRequest{Name: "balance", Pause: true},
		&pdpb.CancelOperatorRequest{Number: 1 << 40, Shard: 1}, // of an earlier term
		&pdpb.GrantStopRequest{Store: 1},
		&pdpb.ReleaseStopRequest{Store: 1},
		&pdpb.VerifyShardsRequest{},
		&pdpb.WhyRequest{Shard: 1},
		&pdpb.ClusterStatusRequest{},
		&pdpb.ListStoresRequest{},
		&pdpb.ListShardsRequest{},
		&pdpb.ListOperatorsRequest{},
		&pdpb.ListEventsRequest{},
		&pdpb.ListSchedulersRequest{},
		&pdpb.ListTransactionsRequest{},
		&pdpb.ListNamespacesRequest{},
		&pdpb.GetConfigRequest{},
		&pdpb.GetAccessRequest{},
		&pdpb.ExportAccessRequest{},
		&pdpb.WhoAmIRequest{},
	}
	methods := methodsOf(t, requests)
	if err := m.client.Placement().ReportBackup(slowCall(t), &pdpb.BackupStatus{Location: "s3://b/gone", IntervalMs: 10_000}); err != nil {
		t.Fatal(err)
	}
	for i, req := range requests {
		waittest.UntilNil(t, methods[i], func() error { return attemptCall(t, config.Addr, i, methods[i], req) })
		m.awaitIdle()
	}
	state := func() string {
		policy, err := m.client.GetAccess(slowCall(t))
		return fmt.Sprint(m.leaderOf(1), m.membersOf(2), len(policy.GetUsers()), err)
	}
	before := state()

	first.stop(t)
	waitLeads(t, startOn(t, member.Client(t), config))
	follower := startOn(t, member.Client(t), Config{Name: "pd-2", Shards: 2})
	for i, req := range requests {
		waittest.UntilNil(t, methods[i]+" again", func() error {
			err := attemptCall(t, follower.Addr(), i, methods[i], req)
			if client.Refused(err) {
				t.Errorf("%s: %v", methods[i], err)
				return nil
			}
			return err
		})
		m.awaitIdle()
	}
	if after := state(); after != before {
		t.Errorf("a call has taken effect twice: %s, and then %s", before, after)
	}
	wantError(t, m.client.Placement().ForgetRouter(slowCall(t), "gone:1"), "no router at")
}

func TestANewLeaderDefersItsRefusalsWhileAStoreIsSilent(t *testing.T) {
	t.Parallel()
	config := Config{Addr: etcdtest.FreeAddrs(t, 1)[0], Shards: 1, InitialStores: 1}
	first, c := startOn(t, member.Client(t), config), open(t, config.Addr)
	_, stop := startStore(t, []string{config.Addr}, "a")
	waitRunning(t, c, 1)
	stop()
	first.stop(t)
	startOn(t, member.Client(t), config)
	waittest.UntilNil(t, "the refusal is deferred", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := c.Placement().PlanBalance(ctx, &pdpb.PlanBalanceRequest{})
		if !client.TakingOver(err) || !strings.Contains(err.Error(), "no plan is available") {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

// methodsOf returns the method of each request, and fails the test for a call of miructl that is in neither list.
func methodsOf(t *testing.T, requests []proto.Message) []string {
	methods := make([]string, len(requests))
	for _, service := range []grpc.ServiceDesc{pdpb.PD_ServiceDesc, pdpb.Placement_ServiceDesc, pdpb.Access_ServiceDesc} {
		for _, m := range service.Methods {
			method := "/" + path.Join(service.ServiceName, m.MethodName)
			for i, req := range requests {
				if string(proto.MessageName(req).Name()) == m.MethodName+"Request" {
					methods[i] = method
				}
			}
			audience := client.AudienceOf(method)
			if audience != client.ForProcesses && audience != client.ForAll && !slices.Contains(methods, method) && repeatedElsewhere[m.MethodName] == "" {
				t.Errorf("%s: add a request that shows that it can be repeated", method)
			}
		}
	}
	return methods
}

// attemptCall makes one attempt of the call with that number.
func attemptCall(t *testing.T, addr string, number int, method string, req proto.Message) error {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, newResponse, err := client.Messages(method)
	if err != nil {
		return err
	}
	resp := newResponse()
	err = conn.Invoke(metadata.AppendToOutgoingContext(slowCall(t), "miruvor-call", fmt.Sprint(number+1)), method, req, resp)
	if set, ok := resp.(*pdpb.SetAccessResponse); ok && set.Conflict {
		req.(*pdpb.SetAccessRequest).Policy.Revision = set.Revision
		return fmt.Errorf("a conflict with revision %d", set.Revision)
	}
	return err
}

func (m *moving) awaitIdle() {
	m.t.Helper()
	waittest.UntilNil(m.t, "no operation is left", func() error {
		if ops, err := m.client.Placement().ListOperators(m.t.Context(), 0); err != nil || len(ops.Running)+len(ops.Wishes) > 0 {
			return fmt.Errorf("%v, %v", ops, err)
		}
		return nil
	})
}
