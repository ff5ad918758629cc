package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestAStoppedImportOffersToResumeOnlyIfThatHelps(t *testing.T) {
	refusal := func(reason kvpb.Reason) error {
		return &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: reason, Message: "no"}
	}
	denied, down := refusal(kvpb.Reason_REASON_PERMISSION_DENIED), refusal(kvpb.Reason_REASON_NO_QUORUM)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		written int64
		cause   error
		want    string
	}{
		{0, denied, "nothing was imported: refused PERMISSION_DENIED: no"},
		{1, denied, "\nRemove the cause, and then resume with --merge."},
		{1, down, "\nResume with --merge."},
		{2, exit.CauseOfStop(ended, errors.New("context canceled")), "stopped after 2 keys: interrupted\nResume with --merge."},
	} {
		r := &Import{result: Result{Written: c.written}}
		if err := r.explainStop(c.cause, 0); !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAnImportWritesOnlyWhatItsOptionsAllow(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, nil)
	s.do("mset", "both", "new", "added", "new", strings.Repeat("k", command.MaxKey+1), "too long")
	check[client.Write](t)(to.Put(t.Context(), []byte("both"), []byte("old")))
	run := func(o CopyOptions, want string) error {
		t.Helper()
		source := NewRedis(s.plain, Database{})
		defer source.Close()
		r := &Import{Cluster: to.Admin, Terminal: &admintest.Terminal{}, CopyOptions: o}
		result, err := r.Run(t.Context(), source)
		if got := fmt.Sprint(to.Redis.MGet(t.Context(), "both", "added").Val()); got != want {
			t.Fatalf("after %+v the cluster has %s, want %s: %v", o, got, want, err)
		}
		return cmp.Or(err, result.Check())
	}
	const untouched = "[old <nil>]"
	admintest.ExpectExit(t, run(CopyOptions{AcceptOmissions: true}, untouched), exit.CodeNo, "the cluster holds keys")
	admintest.ExpectExit(t, run(CopyOptions{Merge: true}, untouched), exit.CodeNo, "not everything can be carried")
	admintest.ExpectExit(t, run(CopyOptions{AcceptOmissions: true, Overwrite: true}, untouched), exit.CodeUsage, "not confirmed")
	if err := run(CopyOptions{AcceptOmissions: true, Overwrite: true, DryRun: true}, untouched); err != nil {
		t.Fatal(err)
	}
	admintest.ExpectExit(t, run(CopyOptions{AcceptOmissions: true, Merge: true}, "[old new]"), exit.CodeNo, "1 difference")
	if err := run(CopyOptions{AcceptOmissions: true, Overwrite: true, Confirmed: true}, "[new new]"); err != nil {
		t.Fatal(err)
	}
}

func TestARepairRefusesARedisThatIsStillWrittenTo(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop"}}})
	s.do("set", "k", "v")
	source := NewRedis(s.plain, Database{})
	defer source.Close()
	r := &MirrorCheck{Cluster: to.Admin, Terminal: &admintest.Terminal{}, Namespace: "shop", Repair: true}
	r.ConfirmRepair = func([]Mismatch, *pdpb.NamespaceStatus) error {
		s.do("set", "late", "v")
		return nil
	}
	_, err := r.Run(t.Context(), source)
	admintest.ExpectExit(t, err, exit.CodeNo, "nothing was repaired, because Redis is still written to")
}

func TestOnlyANewerServerIsAnOmission(t *testing.T) {
	for want, infos := range map[bool][]map[string]string{
		false: {{}, {"redis_version": "7.10.0"}, {"redis_version": "8.10.2"}, {"redis_version": "7.2.4", "valkey_version": "9.1.0"}},
		true:  {{"redis_version": "8.12.0"}, {"redis_version": "9.0.0"}, {"redis_version": "7.2.4", "valkey_version": "9.2.0"}},
	} {
		for _, info := range infos {
			if got := unknownRelease(info); (got != "") != want {
				t.Errorf("%v: %q", info, got)
			}
		}
	}
}
