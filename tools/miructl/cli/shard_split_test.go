package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

func (f *fakePlacement) SplitShard(_ context.Context, r *pdpb.SplitShardRequest) (*pdpb.SplitShardResponse, error) {
	f.asked = append(f.asked, r)
	op := splitOperation()
	if r.DryRun {
		op.Number, op.Children = 0, nil
	}
	return &pdpb.SplitShardResponse{Operator: op, Statement: []string{"it takes about 3s"}}, f.fails
}

func splitOperation() *pdpb.Operator {
	return &pdpb.Operator{Number: 9, Shard: 1, By: "admin", From: "1* 2 3", Steps: []string{"copy", "end"}, Step: 1, Children: []uint64{3, 4}}
}

// splitsBegun counts the requests that were no dry run.
func (f *fakePlacement) splitsBegun() (n int) {
	for _, asked := range f.asked {
		if r, ok := asked.(*pdpb.SplitShardRequest); ok && !r.DryRun {
			n++
		}
	}
	return n
}

// splitting is twoShards, whose first shard has a split in the given state.
func splitting(state metapb.SplitState) *fakePD {
	f := twoShards()
	f.shards[0].Shard.Split = &metapb.Split{
		Attempt: 1, State: state, Operation: 9, Children: []*metapb.SplitChild{{Shard: 3}, {Shard: 4}},
	}
	switch state {
	case metapb.SplitState_SPLIT_STATE_BUILDING:
		f.shards[0].Split = &pdpb.SplitProgress{Steps: []string{"copy", "end"}, Step: 1, BytesDone: 1 << 20, BytesTotal: 4 << 20, BytesRate: 1 << 20, LeftMs: 3000}
	case metapb.SplitState_SPLIT_STATE_VOID:
		f.shards[0].Shard.Split.CancelReason = "store 2 lost its copy"
	}
	return f
}

func (f *fakePD) runTyping(typed, line string) said {
	var out, errOut bytes.Buffer
	code := cli.RunOver(context.Background(), nettest.Dial, append(strings.Fields(line), "--endpoints", f.addr), strings.NewReader(typed), &out, &errOut)
	return said{code, out.String(), errOut.String()}
}

func TestASplitBeginsUnlessItIsADryRun(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			line        string
			code, begun int
			want        string
		}{
			{"shard split 1", 0, 1, "operation 9, shard 1 into shards 3 and 4:\n  1. copy"},
			{"shard split 1 --yes", 0, 1, "it takes about 3s"},
			{"shard split 1 --dry-run --wait", 0, 0, "would be done, shard 1 into two:\n  1. copy\n  2. end\n"},
			{"shard split 0", 2, 0, "no shard id"},
		} {
			f := twoShards().start(t)
			got := f.run(strings.Fields(c.line)...)
			if got.code != c.code || f.placement.splitsBegun() != c.begun || !strings.Contains(got.out+got.err, c.want) {
				t.Errorf("%s: began %d, said %+v", c.line, f.placement.splitsBegun(), got)
			}
		}
	})
}

func TestARefusedSplitSaysWhy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.placement.fails = status.Error(codes.FailedPrecondition, "no room")
		if got := f.start(t).run("shard", "split", "1"); got.code != 3 || !strings.Contains(got.err, "no room") {
			t.Errorf("%+v", got)
		}
	})
}

func TestWaitingForASplitReportsItsOutcome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := splitting(metapb.SplitState_SPLIT_STATE_DONE).start(t).runTyping("", "shard split 1 --yes --wait -o json")
		var op struct{ Children []uint64 }
		if err := json.Unmarshal([]byte(got.out), &op); err != nil || !slices.Equal(op.Children, []uint64{3, 4}) {
			t.Errorf("printed %s: %v", got.out, err)
		}
		if got.code != 0 || got.err != "done: shards 3 and 4 replace shard 1\n" {
			t.Errorf("done: %+v", got)
		}
		got = splitting(metapb.SplitState_SPLIT_STATE_VOID).start(t).runTyping("", "shard split 1 --yes --wait")
		if got.code != 1 || !strings.Contains(got.err, "store 2 lost its copy") {
			t.Errorf("void: %+v", got)
		}
		later := splitting(metapb.SplitState_SPLIT_STATE_DONE)
		later.shards[0].Shard.Split.Children = []*metapb.SplitChild{{Shard: 5}, {Shard: 6}}
		if got := later.start(t).runTyping("", "shard split 1 --yes --wait"); got.code != 1 {
			t.Errorf("a later attempt: %+v", got)
		}
	})
}

func TestShardsAndOperationsShowSplits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			state      metapb.SplitState
			line, want string
		}{
			{metapb.SplitState_SPLIT_STATE_BUILDING, "shard ls", "into shards 3 and 4, 25 %"},
			{metapb.SplitState_SPLIT_STATE_BUILDING, "shard get 1", "(operation 9): 1/2 copy, 1.0 MiB of 4.0 MiB, 1.0 MiB/s, 3s left"},
			{metapb.SplitState_SPLIT_STATE_BUILDING, "shard get 1 -o json", `"state": "building"`},
			{metapb.SplitState_SPLIT_STATE_BUILDING, "op ls -o json", `"children": [`},
			{metapb.SplitState_SPLIT_STATE_READY, "op cancel 9", "may complete first"},
			{metapb.SplitState_SPLIT_STATE_DONE, "shard get 1", "it has split into shards 3 and 4"},
			{metapb.SplitState_SPLIT_STATE_VOID, "shard get 1", "store 2 lost its copy"},
		} {
			f := splitting(c.state)
			f.placement.operators = slices.Repeat([]*pdpb.ListOperatorsResponse{{Running: []*pdpb.Operator{splitOperation()}}}, 2)
			if got := f.start(t).runTyping("", c.line); got.code != 0 || !strings.Contains(got.out, c.want) {
				t.Errorf("%s in %v: %+v", c.line, c.state, got)
			}
		}
	})
}
