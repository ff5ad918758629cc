package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

func lostShard() *fakePD {
	f := twoShards()
	f.recovery = &pdpb.RecoverShardResponse{
		Shard: 2, Generation: 3, Attempt: 5,
		Statement: []string{"store 1: has applied up to 41 in generation 3"},
		Loss:      []string{"every acknowledged write that only store 3 had applied"},
	}
	return f
}

func TestShardRecoverShowsThePossibleLossFirst(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := lostShard().start(t)
		got := f.run("shard", "recover", "2")
		for _, want := range []string{
			"store 1: has applied", "every acknowledged write that only store 3", "Nothing has been changed", "miructl shard recover 2 --commit",
		} {
			if !strings.Contains(got.out, want) {
				t.Errorf("no %q in\n%s", want, got.out)
			}
		}
		if got.code != 0 || len(f.words) != 1 || f.words[0].Commit {
			t.Errorf("code %d, asked %v", got.code, f.words)
		}
		var view struct{ Loss []string }
		if err := json.Unmarshal([]byte(f.run("shard", "recover", "2", "-o", "json").out), &view); err != nil || len(view.Loss) != 1 {
			t.Errorf("as JSON: %v, %v", view, err)
		}
	})
}

func TestShardRecoverNeedsATypedConfirmation(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := lostShard().start(t)
		args := []string{"shard", "recover", "2", "--dead", "3", "--commit", "--endpoints", f.addr}
		typed := func(text string) int {
			var out, errOut bytes.Buffer
			return cli.RunOver(context.Background(), nettest.Dial, args, strings.NewReader(text), &out, &errOut)
		}
		for _, wrong := range []string{"", "yes\n", "lose writes of shard 2\n"} {
			if code := typed(wrong); code != 2 {
				t.Errorf("typed %q: code %d", wrong, code)
			}
		}
		for _, r := range f.words {
			if r.Commit {
				t.Fatal("it was done without the sentence")
			}
		}
		if code := typed("lose writes of shard 2 and ban stores 3\n"); code != 0 {
			t.Errorf("code %d", code)
		}
		last := f.words[len(f.words)-1]
		if !last.Commit || last.Attempt != 5 || last.Generation != 3 || len(last.DeadStores) != 1 {
			t.Errorf("asked %v", last)
		}
	})
}

func TestACommittedRecoveryDoesNotSayThatNothingHasChanged(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := lostShard().start(t).run("shard", "recover", "2", "--commit", "--confirm", "lose writes of shard 2")
		if got.code != 0 || !strings.Contains(got.out, "This may be lost") || strings.Contains(got.out, "Nothing has been changed") {
			t.Errorf("got %+v", got)
		}
	})
}

func TestAShardThatNeedsNoRecoveryIsLeftAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := lostShard()
		f.recovery = &pdpb.RecoverShardResponse{Shard: 2, Obstacle: "it has a leader"}
		got := f.start(t).run("shard", "recover", "2", "--commit", "--confirm", "lose writes of shard 2")
		if got.code != 6 || !strings.Contains(got.err, "it has a leader") || len(f.words) != 1 {
			t.Errorf("code %d, %q, asked %v", got.code, got.err, f.words)
		}
		if got := f.run("shard", "recover", "two"); got.code != 2 {
			t.Errorf("code %d", got.code)
		}
	})
}
