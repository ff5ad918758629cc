package kvnode

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

func TestAStoppedStoreYieldsTheTailsThatItsDatabaseHolds(t *testing.T) {
	applied := raftlog.Position{Index: 5, Term: ident.FirstTerm(1)}
	tailAfter := func(index, term uint64, values ...string) *localpb.Tail {
		tail := &localpb.Tail{AppliedIndex: index, AppliedTerm: term}
		for _, value := range values {
			put := command.Command{Kind: command.Put, Key: []byte(value), Value: []byte("v")}
			data := put.AppendTo(command.AppendHeader(nil, command.Header{Proposer: 1, First: 1, Time: 1, Count: 1}))
			tail.Entries = append(tail.Entries, &localpb.Entry{Term: term, Data: data})
		}
		return tail
	}
	for name, c := range map[string]struct {
		sealed     bool
		tail       *localpb.Tail
		keys, lack string
	}{
		"a graceful stop":    {tail: tailAfter(5, applied.Term, "a", "b"), keys: "ab"},
		"a seal":             {sealed: true, tail: tailAfter(5, applied.Term, "a", "b"), keys: "ab"},
		"partly applied":     {sealed: true, tail: tailAfter(4, applied.Term, "a", "b"), keys: "b"},
		"of another history": {sealed: true, tail: tailAfter(4, applied.Term+1, "a", "b")},
		"a gap before it":    {tail: tailAfter(6, applied.Term, "a"), lack: "the log begins after"},
	} {
		t.Run(name, func(t *testing.T) {
			e := mem.New(mem.Options{})
			b, state := e.NewBatch(), fsm.NewState(1, 1, 0)
			defer b.Release()
			state.Applied = applied
			space, err := e.CreateSpace()
			row := &localpb.Replica{Space: uint32(space), Shard: &metapb.Shard{Id: 1}, State: localpb.ReplicaState_REPLICA_STATE_RUNNING}
			if c.sealed {
				row.State = localpb.ReplicaState_REPLICA_STATE_SEALED
				localspace.PutSealedTail(b, 1, c.tail)
			} else {
				localspace.PutTail(b, 1, c.tail)
			}
			localspace.PutReplica(b, row)
			if err := errors.Join(err, fsm.Bootstrap(b, space, state, fsm.Configuration{}), e.Commit(b, true)); err != nil {
				t.Fatal(err)
			}
			keys, lacks := exportStopped(t, e)
			if keys != c.keys || !strings.Contains(lacks, c.lack) || strings.Contains(lacks, "last writes") != (c.lack != "") {
				t.Errorf("it yields %q, and lacks %s", keys, lacks)
			}
		})
	}
}

func exportStopped(t *testing.T, e engine.Engine) (keys, lacks string) {
	t.Helper()
	var out bytes.Buffer
	store, page := &pdpb.StoppedStore{}, &pdpb.ReadKeptCopyResponse{}
	err := StoppedStore{DataDir: t.TempDir(), Engine: e}.Export(&out)
	if err := errors.Join(err, protodelim.UnmarshalFrom(&out, store), protodelim.UnmarshalFrom(&out, page)); err != nil {
		t.Fatal(err)
	}
	for _, r := range page.Records {
		keys += string(r.Key)
	}
	return keys, fmt.Sprint(store.Lacks)
}
