package cli_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

// fakePlacement answers from what a test put into it, and keeps what it was
// asked.
type fakePlacement struct {
	pdpb.UnimplementedPlacementServer
	asked []any
	fails error
	// halted, if any, is why nothing is planned.
	halted string
	// haltedOnce, if any, comes first.
	haltedOnce string
	// stopRemarks, if any, are the answers of Why, one after the other.
	stopRemarks []string
	// operators, if any, are the answers of ListOperators, one after the other.
	operators []*pdpb.ListOperatorsResponse
	// onRaise, if set, is called for each raise of the level.
	onRaise func()
}

func (f *fakePlacement) SteerStore(_ context.Context, r *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error) {
	f.asked = append(f.asked, r)
	return &pdpb.SteerStoreResponse{Statement: []string{"store 3 is drained of 4 replicas"}}, f.fails
}

func (f *fakePlacement) ChangeShard(_ context.Context, r *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error) {
	if r.Nonce == 0 {
		return nil, status.Error(codes.InvalidArgument, "sent again it would be another request")
	}
	r.Nonce = 0 // differs each time
	f.asked = append(f.asked, r)
	return &pdpb.ChangeShardResponse{Operator: moving(), Statement: []string{"repair will undo this"}}, f.fails
}

func (f *fakePlacement) PlanBalance(_ context.Context, r *pdpb.PlanBalanceRequest) (*pdpb.PlanBalanceResponse, error) {
	f.asked = append(f.asked, r)
	return &pdpb.PlanBalanceResponse{
		Moves:  []*pdpb.PlannedMove{{Shard: 7, By: "balance", From: "1* 2 3", To: "1* 2 4", Bytes: 1 << 20, Why: "store 3 carries more"}},
		Before: []*pdpb.StoreLoad{{Store: 3, Replicas: 8}, {Store: 4, Replicas: 6}},
		After:  []*pdpb.StoreLoad{{Store: 3, Replicas: 7}, {Store: 4, Replicas: 7}},
	}, f.fails
}

func (f *fakePlacement) ListOperators(_ context.Context, r *pdpb.ListOperatorsRequest) (*pdpb.ListOperatorsResponse, error) {
	if len(f.operators) > 0 {
		next := f.operators[0]
		f.operators = f.operators[1:]
		return next, f.fails
	}
	ended := moving()
	ended.EndedMs, ended.Outcome = ended.BeganMs+2500, "timed out: it got no further"
	answer := &pdpb.ListOperatorsResponse{
		Running: []*pdpb.Operator{moving()},
		Wishes:  []*pdpb.AdminRequest{{Shard: 9, From: 1, To: 4, SinceMs: 1}},
		Drains: []*pdpb.Drain{
			{Store: 2, ReplicasLeft: 5, BytesLeft: 3 << 20, LeftMs: 61_000},
			{Store: 3, Empty: true},
			{Store: 5, ReplicasLeft: 1, BytesLeft: 1 << 20, Obstacle: "it cannot leave shard 7"},
		},
	}
	if r.History > 0 {
		answer.History = []*pdpb.Operator{ended}
	}
	return answer, f.fails
}

func (f *fakePlacement) CancelOperator(_ context.Context, r *pdpb.CancelOperatorRequest) (*pdpb.CancelOperatorResponse, error) {
	f.asked = append(f.asked, r)
	return &pdpb.CancelOperatorResponse{}, f.fails
}

func (f *fakePlacement) ListSchedulers(context.Context, *pdpb.ListSchedulersRequest) (*pdpb.ListSchedulersResponse, error) {
	if why := f.haltedOnce; why != "" {
		f.haltedOnce = ""
		return &pdpb.ListSchedulersResponse{Halted: why}, nil
	}
	return &pdpb.ListSchedulersResponse{
		Halted: f.halted, Schedulers: []*pdpb.Scheduler{{Name: "balance", About: "evens out", Paused: f.halted == "", Running: 3}},
	}, f.fails
}

func (f *fakePlacement) SteerScheduler(_ context.Context, r *pdpb.SteerSchedulerRequest) (*pdpb.SteerSchedulerResponse, error) {
	f.asked = append(f.asked, r)
	return &pdpb.SteerSchedulerResponse{}, f.fails
}

func (f *fakePlacement) Why(_ context.Context, r *pdpb.WhyRequest) (*pdpb.WhyResponse, error) {
	f.asked = append(f.asked, r)
	if n := len(f.stopRemarks); n > 0 {
		return &pdpb.WhyResponse{Remarks: []*pdpb.Remark{{Scheduler: "stop", Text: f.stopRemarks[min(n, len(f.asked))-1]}}}, nil
	}
	return &pdpb.WhyResponse{Remarks: []*pdpb.Remark{{
		Scheduler: "repair", Text: "looks for a store",
		Candidates: []*pdpb.Verdict{{Store: 4}, {Store: 5, Filter: "disk", Why: "it is full"}},
	}}}, f.fails
}

func (f *fakePlacement) GetConfig(context.Context, *pdpb.GetConfigRequest) (*pdpb.GetConfigResponse, error) {
	return &pdpb.GetConfigResponse{Settings: []*pdpb.Setting{
		{Name: "placement.replicas", Value: "5", DefaultValue: "3", About: "voters"},
		{Name: "hot.floor", Value: "1000", DefaultValue: "1000", About: "below it nothing is hot"},
	}}, f.fails
}

func (f *fakePlacement) SetConfig(_ context.Context, r *pdpb.SetConfigRequest) (*pdpb.SetConfigResponse, error) {
	f.asked = append(f.asked, r)
	return &pdpb.SetConfigResponse{}, f.fails
}

func moving() *pdpb.Operator {
	return &pdpb.Operator{
		Number: 12, Shard: 7, By: "balance", Why: "store 3 carries more", From: "1* 2 3", To: "1* 2 4",
		Steps: []string{"add learner on store 4", "replace store 3 by store 4"}, Step: 1, BeganMs: 1_000_000,
		BytesDone: 1 << 20, BytesTotal: 4 << 20, BytesRate: 1 << 20, LeftMs: 3000,
	}
}

func TestPlacementCommandsAsText(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		for _, c := range []struct {
			args  string
			wants []string
		}{
			{"store drain 3 --dry-run", []string{"Would be done:", "store 3 is drained of 4 replicas"}},
			{"store label 3 zone=a rack=", []string{"store 3"}},
			{"store weight 3 0.5", []string{"store 3"}},
			{"store get 1", []string{"address", "127.0.0.1:7610", "weight", "leads 1", "HASHES"}},
			{"shard move 7 --from 3 --dry-run", []string{
				"repair will undo this", "would be done, shard 7 from 1* 2 3 to 1* 2 4:",
				"1. add learner on store 4", "2. replace store 3 by store 4",
			}},
			{"shard transfer-leader 7", []string{"operation 12, shard 7"}},
			{"shard rebalance --dry-run", []string{"store 3 carries more", "8 -> 7", "6 -> 7"}},
			{"op ls", []string{
				"store 5 is draining: 1 replica, 1.0 MiB left, but it cannot leave shard 7",
				"1/2 add learner on store 4", "1.0 MiB of 4.0 MiB, 1.0 MiB/s, 3s left", "shard 9: move from store 1 to store 4",
				"5 replicas, 3.0 MiB left, about 1m1s", "store 3 is empty: switch it off",
			}},
			{"op cancel 12", []string{"operation 12 is cancelled"}},
			{"halt --for 30s", []string{"all schedulers are halted for 30s"}},
			{"unhalt", []string{"no longer halted"}},
			{"scheduler pause hot", []string{"hot is paused until `miructl scheduler resume hot`"}},
			{"scheduler resume hot", []string{"hot is no longer paused"}},
			{"op history", []string{"timed out", "2.5s"}},
			{"scheduler ls", []string{"balance", "paused", "evens out"}},
			{"scheduler why shard 7", []string{"repair", "looks for a store", "store 4 may", "store 5 no (disk): it is full"}},
			{"config set placement.replicas 5 --dry-run", []string{"store 3 carries more", "8 -> 7"}},
			{"config set placement.replicas 1 --yes", []string{"placement.replicas is now 1"}},
			{"config get", []string{"placement.replicas", "5  (default 3)", "hot.floor"}},
			{"hot --span 1ms", []string{"WRITES/S"}},
			{"hot --span 3100ms --timeout 3s", []string{"WRITES/S"}}, // the span may exceed the timeout
			{"watch", []string{"2 of 3 stores up", "####", "add learner on store 4", "! store 3 is down for 6 m"}},
		} {
			got := pd.run(strings.Fields(c.args)...)
			if got.code != 0 {
				t.Errorf("%s: exit code %d: %s", c.args, got.code, got.err)
			}
			for _, want := range c.wants {
				if !strings.Contains(got.out, want) {
					t.Errorf("%s: no %q in\n%s", c.args, want, got.out)
				}
			}
			if got := pd.run(append(strings.Fields(c.args), "-o", "json")...); !json.Valid([]byte(got.out)) || got.out == "" {
				t.Errorf("%s -o json: %s", c.args, got.out)
			}
		}
	})
}

func TestPlacementCommandsSendTheRightRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		for args, want := range map[string]string{
			"store replace 3":                       "store:3 action:STORE_ACTION_REPLACE",
			"store undrain 3":                       "store:3 action:STORE_ACTION_UNDRAIN",
			"store remove 3 --yes":                  "store:3 action:STORE_ACTION_REMOVE",
			"store weight 3 auto":                   "store:3 action:STORE_ACTION_RESET_WEIGHT",
			"store weight 3 0":                      "store:3 action:STORE_ACTION_WEIGH",
			"store label 3 zone=a":                  `store:3 action:STORE_ACTION_LABEL labels:{key:"zone" value:"a"}`,
			"store weight 3 --leaders 0 --for 1h":   "store:3 action:STORE_ACTION_WEIGH_LEADERS for_ms:3600000",
			"store weight 3 --leaders auto":         "store:3 action:STORE_ACTION_RESET_LEADER_WEIGHT",
			"store drain 3 4 --dry-run --wait":      "action:STORE_ACTION_DRAIN dry_run:true stores:3 stores:4",
			"store undrain 3 4":                     "action:STORE_ACTION_UNDRAIN stores:3 stores:4",
			"shard move 7 --from 3 --to 4":          "shard:7 action:SHARD_ACTION_MOVE from:3 to:4",
			"shard transfer-leader 7 --to 2":        "shard:7 action:SHARD_ACTION_TRANSFER_LEADER to:2",
			"shard add-replica 7 --dry-run":         "shard:7 action:SHARD_ACTION_ADD_REPLICA dry_run:true",
			"shard remove-replica 7 --from 1":       "shard:7 action:SHARD_ACTION_REMOVE_REPLICA from:1",
			"op cancel 12":                          "number:12 shard:7",
			"op cancel --shard 7":                   "shard:7",
			"scheduler pause balance --for 1m":      `name:"balance" pause:true for_ms:60000`,
			"scheduler resume balance":              `name:"balance"`,
			"halt":                                  "pause:true",
			"unhalt":                                "",
			"config set store.down-after 20s":       `name:"store.down-after" value:"20s"`,
			"config set store.down-after  ":         "",
			"config set hot.floor 9 --dry-run":      `supposed:{name:"hot.floor" value:"9"}`,
			"scheduler why store 3":                 "store:3",
			"store drain 3 --dry-run --output json": "store:3 action:STORE_ACTION_DRAIN dry_run:true",
		} {
			pd.placement.asked = nil
			got := pd.run(strings.Fields(args)...)
			if strings.HasSuffix(args, "  ") {
				if got.code != 2 {
					t.Errorf("%s: exit code %d", args, got.code)
				}
				continue
			}
			if got.code != 0 || len(pd.placement.asked) != 1 {
				t.Errorf("%s: exit code %d, asked %v: %s", args, got.code, pd.placement.asked, got.err)
				continue
			}
			said := strings.Join(strings.Fields(stringOf(pd.placement.asked[0])), " ")
			if said != want {
				t.Errorf("%s asked %q, not %q", args, said, want)
			}
		}
	})
}

func TestNoSchedulerPlansDuringAHalt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		pd.placement.halted = "on request"
		if out := pd.run("scheduler", "ls").out; !strings.Contains(out, "halted") || strings.Contains(out, "plans") {
			t.Error(out)
		}
	})
}

func stringOf(m any) string { return m.(interface{ String() string }).String() }

func TestPlacementCommandExitCodes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		for args, code := range map[string]int{
			"store drain":                        2,
			"store drain x":                      2,
			"store remove 3":                     2, // standard input says nothing
			"store label 3 zone":                 2,
			"store weight 3 much":                2,
			"store weight 3":                     2,
			"store weight 3 1 --leaders 0":       2,
			"store weight 3 1 --for 1h":          2,
			"store weight 3 --leaders few":       2,
			"store drain 3 x":                    2,
			"store get 9":                        6,
			"shard move 7":                       2,
			"shard move 7 --from 1 --to x":       2,
			"op cancel":                          2,
			"op cancel 1 --shard 7":              2,
			"scheduler why cluster 1":            2,
			"config set placement.replicas 1":    2,
			"config get street":                  6,
			"watch --interval 1ms":               2,
			"hot --limit -1":                     2,
			"halt --for -1h":                     2,
			"scheduler pause repair --for 100us": 2,
		} {
			if got := pd.run(strings.Fields(args)...); got.code != code || got.err == "" {
				t.Errorf("%s: exit code %d, not %d: %s", args, got.code, code, got.err)
			}
		}
		if len(pd.placement.asked) > 0 {
			t.Errorf("a wrong command line asked for %v", pd.placement.asked)
		}
		pd.placement.fails = status.Error(codes.FailedPrecondition, "add a store first")
		for _, args := range []string{"store drain 3", "shard move 7 --from 1", "op cancel 12", "halt", "config set a b", "shard rebalance --dry-run"} {
			if got := pd.run(strings.Fields(args)...); got.code != 3 || !strings.Contains(got.err, "add a store first") {
				t.Errorf("%s, refused: exit code %d: %s", args, got.code, got.err)
			}
		}
	})
}

// The placement driver fails over during the wait. The new leader numbers operations from one,
// so the same number may belong to another shard.
func TestWaitingForAMoveIgnoresOtherShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		other, taken := moving(), moving()
		other.Shard, other.Outcome = 9, "done"
		taken.Number, taken.Outcome = 3, "store 4 is gone"
		pd.placement.operators = []*pdpb.ListOperatorsResponse{
			{History: []*pdpb.Operator{other}, Wishes: []*pdpb.AdminRequest{{Shard: 7}}},
			{History: []*pdpb.Operator{other, taken}},
		}
		if got := pd.run("shard", "move", "7", "--from", "3", "--wait"); got.code != 1 ||
			!strings.Contains(got.err, "shard 7 is waiting") || !strings.Contains(got.err, "operation 3: store 4 is gone") {
			t.Errorf("exit code %d: %s", got.code, got.err)
		}
	})
}

func TestARebalanceEndsAtAHaltButNotAtATakeover(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		for halted, want := range map[string]string{
			"":                                       "the scheduler balance was paused",
			"an administrator halted all schedulers": "an administrator halted all schedulers",
		} {
			pd.placement.haltedOnce, pd.placement.halted = "not all stores have reported", halted
			if got := pd.run("shard", "rebalance"); got.code != 6 || !strings.Contains(got.err, want) {
				t.Errorf("exit code %d: %s", got.code, got.err)
			}
		}
	})
}

func TestRemovingAStoreIsConfirmedByTyping(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := twoShards().start(t)
		for typed, code := range map[string]int{"remove store 3\n": 0, "yes\n": 2, "remove store 4\n": 2} {
			pd.placement.asked = nil
			var out, errOut strings.Builder
			got := cli.RunOver(t.Context(), nettest.Dial, []string{"store", "remove", "3", "--endpoints", pd.addr}, strings.NewReader(typed), &out, &errOut)
			if got != code || (len(pd.placement.asked) == 1) != (code == 0) {
				t.Errorf("typed %q: exit code %d, asked %v", typed, got, pd.placement.asked)
			}
		}
	})
}
