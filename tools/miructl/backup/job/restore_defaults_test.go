package job

import (
	"context"
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestByDefaultOnlyANewClusterGetsTheUsers(t *testing.T) {
	others := &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "eve"}}}
	for name, c := range map[string]struct {
		own            *pdpb.AccessPolicy
		origin         string
		merge          bool
		users, lacking bool
	}{
		"a new cluster":         {origin: "other", users: true},
		"a merge":               {origin: "other", merge: true},
		"the backup's own":      {origin: "0000000000000001"},
		"one with other people": {origin: "other", own: others, lacking: true},
	} {
		r, _ := newRestore(t, twoTenants(), c.own)
		r.UsersIfNew, r.Options.Merge = true, c.merge
		var err error
		r.attached, err = r.openSource(t.Context())
		check(t, err)
		r.source.cluster = c.origin
		r.chooseUsers(t.Context())
		if r.Users != c.users || (!r.Users && (r.withoutUsers.Outcome == backup.NotApplied) != c.lacking) {
			t.Errorf("%s: it restores users: %t, or reports %+v", name, r.Users, r.withoutUsers)
		}
	}
}

func TestARestoreOfLessThanAWholeMomentIsIncompleteAndReplacesNothing(t *testing.T) {
	for text, choose := range map[string]func(*Create){
		"not of one moment":                 func(c *Create) { c.Cut = CutOff },
		"namespace shop, which is no cache": func(c *Create) { c.Options.Excluded = backup.Excluded{"shop"} },
		"lacks the collections":             func(c *Create) { c.Options.StringsOnly = true },
	} {
		from, at := admintest.New(t, twoTenants()), backup.Directory(t.TempDir())
		check(t, from.Redis.SAdd(t.Context(), "jobs", "one").Err())
		c := &Create{Cluster: from.Admin, Terminal: &admintest.Terminal{}, Shortfalls: &exit.Shortfalls{}, To: at, Cut: CutRequire}
		choose(c)
		_, err := c.Run(t.Context())
		check(t, err)
		restore := func(o backup.RestoreOptions) (*Restore, error) {
			r := &Restore{Cluster: admintest.New(t, nil).Admin, Terminal: c.Terminal, Shortfalls: &exit.Shortfalls{}, From: at, At: backup.Latest, Options: o}
			_, err := r.Run(t.Context())
			return r, err
		}
		r, err := restore(backup.RestoreOptions{})
		check(t, err)
		admintest.ExpectExit(t, r.CheckComplete(), exit.CodeIncomplete, text)
		_, err = restore(backup.RestoreOptions{Merge: true, Existing: backup.Overwrite})
		admintest.ExpectExit(t, err, exit.CodeIncomplete, "nothing was restored")
	}
}

func TestARefusedChangeOfTheLayoutLeavesTheNamespaceAsItWas(t *testing.T) {
	errChanged := errors.New("changed")
	for _, mayBeIncomplete := range []bool{false, true} {
		s := newGatedShop(t, false)
		shard := s.shards[false]
		r := &replacement{terminal: &admintest.Terminal{}, gates: s, to: keyspace.Namespace{Name: "shop", Spread: true}, mayBeIncomplete: mayBeIncomplete}
		r.Cluster, r.Record = s.Admin, s.record()
		r.checkClosed = func(context.Context) error {
			if shard.kind == kvpb.GateKind_GATE_KIND_OPEN {
				t.Error("a client could write during the comparison")
			}
			return errChanged
		}
		err, n := r.run(t.Context(), nil), s.record()
		serves := n.Restoring == 0 && shard.kind == kvpb.GateKind_GATE_KIND_OPEN
		if !errors.Is(err, errChanged) || n.Spread || len(shard.keys) != 1 || serves == mayBeIncomplete {
			t.Errorf("the run has ended with %v, and left %v with %+v", err, n, shard)
		}
	}
}
