package importer

import (
	"bytes"
	"cmp"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func libraryOf(name, result string) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %s end)", name, result)
}

func withFunctions(into keyspace.Namespace) Database {
	return Database{Into: into.Database(0), HasDatabases: func() bool { return true }}
}

func TestLibrariesBecomeOneKeyOfTheNamespace(t *testing.T) {
	s, shop := startRedis(t), keyspace.Namespace{Name: "shop"}
	var sources [][]byte
	for i := range maxLibraries {
		sources = append(sources, []byte(libraryOf(fmt.Sprint("lib", i), "1")))
		s.do("function", "load", sources[i])
	}
	for _, source := range []Source{NewRedis(s.plain, withFunctions(shop)), fileOf(t, s.save(), withFunctions(shop))} {
		got := take(t, source, "")
		if !bytes.Equal(got.keys[string(functionkey.Of(shop))].Value, rdb.EncodeLibraries(sources)) || got.Libraries != maxLibraries || got.Databases != nil {
			t.Errorf("%T gives %+v", source, got.Summary)
		}
	}
	s.do("function", "load", libraryOf("extra", "1"))
	take(t, NewRedis(s.plain, withFunctions(shop)), "").expectOmitted(t, map[string]int64{"library of functions beyond 128, or 4 MiB in all": 1})
	other := fileOf(t, []byte("REDIS0003\xf5\x0d#!wasm name=w\xff"), withFunctions(shop))
	take(t, other, "").expectOmitted(t, map[string]int64{"library of functions not in Lua": 1})
}

func TestOtherLibrariesAreReplacedOnlyOnRequest(t *testing.T) {
	s, to, root := startRedis(t), admintest.New(t, nil), keyspace.Namespace{}
	run := func(o CopyOptions, want string) error {
		t.Helper()
		source := NewRedis(s.plain, withFunctions(root))
		defer source.Close()
		result, err := (&Import{Cluster: to.Admin, Terminal: &admintest.Terminal{}, CopyOptions: o}).Run(t.Context(), source)
		if got, _, _ := to.Get(t.Context(), functionkey.Of(root)); !bytes.Contains(got.Value, []byte(want)) {
			t.Fatalf("after %+v the cluster has %q, want %s: %v", o, got.Value, want, err)
		}
		return cmp.Or(err, result.Check())
	}
	s.do("function", "load", libraryOf("lib", "'first'"))
	if err := cmp.Or(run(CopyOptions{}, "first"), run(CopyOptions{}, "first")); err != nil {
		t.Fatal(err)
	}
	s.do("function", "load", "replace", libraryOf("lib", "'second'"))
	admintest.ExpectExit(t, run(CopyOptions{}, "first"), exit.CodeNo, "holds other libraries")
	admintest.ExpectExit(t, run(CopyOptions{Merge: true}, "first"), exit.CodeNo, "1 difference")
	if err := run(CopyOptions{Overwrite: true, Confirmed: true}, "second"); err != nil {
		t.Fatal(err)
	}
}
