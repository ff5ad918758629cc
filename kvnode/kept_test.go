package kvnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/kvnode/kept"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

func readKept(s kept.Source, name string) *pdpb.AnswerKeptCallRequest {
	return kept.Sources{s}.Answer(&pdpb.KeptCall{Request: &pdpb.KeptCall_Read{Read: &pdpb.ReadKeptCopyRequest{Name: name}}})
}

func TestAKeptDirectoryYieldsBothOfItsHistories(t *testing.T) {
	e := mem.New(mem.Options{})
	b := e.NewBatch()
	space := func(generation uint32, balance string) uint32 {
		s, err := e.CreateSpace()
		if err = errors.Join(err, fsm.Bootstrap(b, s, fsm.NewState(generation, 1, 0), fsm.Configuration{})); err != nil {
			t.Fatal(err)
		}
		for key, value := range map[string]string{"balance": balance, "same": "v"} {
			b.Put(s, keys.AppendData(nil, []byte(key)), keys.AppendRecord(nil, keys.Record{Version: 1, Value: []byte(value)}))
		}
		return uint32(s)
	}
	localspace.PutKept(b, &localpb.Kept{Space: space(1, "old"), State: &metapb.CopyState{Shard: 1, Generation: 1}})
	localspace.PutReplica(b, &localpb.Replica{Space: space(2, "before the split"), Shard: &metapb.Shard{Id: 1}})
	localspace.PutReplica(b, &localpb.Replica{Space: space(3, "new"), Shard: &metapb.Shard{Id: 2, Parent: 1}})
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	b.Release()
	a := &asideDirs{reader: asideReader{openEngine: func(string) (engine.Engine, error) { return e, nil }}}
	a.kept.Store(&[]*pdpb.KeptCopy{{Name: "set-aside.1"}})
	defer a.closeReader(0)

	for name, want := range map[string]string{
		"set-aside.1":           "balance=new same=v hidden: map[shard-1.1:1]",
		"set-aside.1/shard-1.1": "balance=old same=v hidden: map[]",
		"set-aside.1/../db":     "set-aside.1 contains no kept replica",
	} {
		answer := readKept(a, name)
		got := answer.Failure
		for _, r := range answer.Page.GetRecords() {
			got += fmt.Sprintf("%s=%s ", r.Key, r.Value)
		}
		if got += fmt.Sprint("hidden: ", answer.Page.GetHidden()); !strings.HasPrefix(got, want) {
			t.Errorf("%s reads as %q, want %q", name, got, want)
		}
	}
}

func TestAnUnreadableLogFileIsListedUntilItIsDiscarded(t *testing.T) {
	u := &unreadableLogs{logDir: t.TempDir()}
	err := errors.Join(os.Mkdir(filepath.Join(u.logDir, "unreadable-7"), 0o700), os.Mkdir(filepath.Join(u.logDir, "lost+found"), 0o700), u.refresh())
	if list := u.List(); err != nil || len(list) != 1 || list[0].Name != "unreadable-7" {
		t.Fatalf("it lists %v: %v", list, err)
	}
	if failure := readKept(u, "unreadable-7").Failure; !strings.Contains(failure, "no keys to back up") {
		t.Errorf("a backup fails with %q", failure)
	}
	if err := u.Discard("unreadable-7"); err != nil || len(u.List()) > 0 {
		t.Errorf("after the discard it lists %v: %v", u.List(), err)
	}
}
