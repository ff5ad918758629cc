package archtest

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"
)

var rules = map[string]func([]Package) []Violation{
	"layers":     Layers,
	"borders":    Borders,
	"core":       PureCore,
	"comments":   PackageComments,
	"names":      Names,
	"sizes":      Sizes,
	"mains":      Mains,
	"sleeps":     Sleeps,
	"dials":      Dials,
	"syncs":      Syncs,
	"conditions": Conditions,
	"wording":    Wording,
}

var loadModule = sync.OnceValues(func() ([]Package, error) { return Load("../..") })

func TestTheModuleFollowsEveryRule(t *testing.T) {
	packages, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	if len(packages) < 10 {
		t.Fatalf("found only %d packages", len(packages))
	}
	for name, rule := range rules {
		t.Run(name, func(t *testing.T) {
			for _, v := range rule(packages) {
				t.Error(v)
			}
		})
	}
}

// Each violation is planted in a module of one file, and the rule named must
// find it.
func TestEveryRuleFindsAPlantedViolation(t *testing.T) {
	for _, c := range []struct {
		rule, file, source string
		want               string // "" if this is allowed
	}{
		{"layers", "attic/a.go", `package attic`, "has no layer"},
		{"layers", "shard/a.go", importing("kvnode/store"), "does not stand below"},
		{"layers", "internal/ident/a.go", importing("shard/partition"), "does not stand below"},
		{"layers", "proto/kvpb/a.go", importing("internal/ident"), "does not stand below"},
		{"layers", "internal/net/vtcodec/a.go", importing("proto/kvpb"), ""},
		{"layers", "shard/engine/a.go", importing("shard/engine/mem"), "does not stand below"},
		{"layers", "shard/engine/mem/a.go", importing("shard/engine"), ""},
		{"layers", "shard/engine/enginetest/a.go", importing("shard/engine"), ""},
		{"layers", "shard/engine/enginetest/a.go", importing("shard/engine/mem"), "does not stand below"},
		{"layers", "shard/command/a.go", importing("shard/raftlog"), "does not stand below"},
		{"layers", "pd/cluster/a.go", importing("pd/placement"), "does not stand below"},
		{"layers", "pd/cluster/a.go", importing("pd/health"), "does not stand below"},
		{"layers", "kvnode/store/feed/a.go", importing("kvnode/store"), "does not stand below"},
		{"layers", "internal/testutil/a/a.go", importing("router/client"), "does not stand below"},
		{"layers", "pd/schedule/a.go", importing("pd/cluster"), ""},
		{"layers", "pd/client/a.go", importing("pd"), "does not stand below"},
		{"layers", "router/a.go", importing("router/cmd/miruvor-router"), "does not stand below"},
		{"layers", "tools/miruload/a.go", importing("tools/miructl"), "does not stand below"},
		{"layers", "tools/miruload/a.go", importing("tools/internal/proc"), ""},

		{"borders", "kvnode/a.go", importing("pd/meta"), "through pd/client"},
		{"borders", "kvnode/a.go", importing("pd/client"), ""},
		{"borders", "kvnode/a.go", importing("router/client"), "services meet"},
		{"borders", "pd/a.go", importing("kvnode/segment"), "services meet"},
		{"borders", "pd/a.go", importing("shard"), "nothing else of shard"},
		{"borders", "router/a.go", importing("shard/engine"), "nothing else of shard"},
		{"borders", "router/a_test.go", importing("kvnode"), "services meet"},
		{"borders", "router/client/a.go", importing("router/routing/routes"), "may import only"},
		{"borders", "router/client/a.go", importing("internal/process/telemetry"), "may import only"},
		{"borders", "router/client/a.go", importing("internal/session"), ""},
		{"borders", "router/client/a_test.go", importing("router/routing/routes"), ""},
		{"borders", "pd/client/a.go", `package client; import "go.etcd.io/etcd/client/v3"`, "lies in etcd"},
		{"borders", "kvnode/store/a.go", importing("kvnode/rocks"), "builds without cgo"},
		{"borders", "tools/miruchaos/a_test.go", importing("kvnode/rocks"), "builds without cgo"},
		{"borders", "kvnode/cmd/miruvor-kvnode/a.go", importing("kvnode/rocks"), ""},
		{"borders", "kvnode/segment/a.go", `package segment; import "C"`, "CGO_ENABLED=0"},
		{"borders", "kvnode/snapshot/a.go", `package snapshot; import "github.com/linxGnu/grocksdb"`, "knows RocksDB"},

		{"core", "shard/a.go", `package shard; import "net/http"`, "imports net/http"},
		{"core", "shard/raftlog/a.go", `package raftlog; import "os"`, "imports os"},
		{"core", "shard/a.go", `package shard; import "time"; var t = time.Now()`, "calls time.Now"},
		{"core", "shard/a.go", `package shard; import "time"; const d = time.Second`, ""},
		{"core", "shard/a.go", `package shard; func f() { go f() }`, "starts a goroutine"},
		{"core", "shard/a_test.go", `package shard; import "os"; func f() { go f() }`, ""},
		{"core", "shard/engine/enginetest/a.go", `package enginetest; func f() { go f() }`, ""},
		{"core", "kvnode/a.go", `package kvnode; import "net"; func f() { go f() }`, ""},

		{"comments", "pd/a.go", `package pd`, "no package comment"},
		{"comments", "pd/a.go", "// Package pd is.\npackage pd", ""},
		{"names", "internal/util/a.go", `package util`, "says nothing"},
		{"names", "kvnode/store/common/a.go", `package common`, "says nothing"},
		{"sizes", "pd/a.go", "package pd\n" + strings.Repeat("\n", maxFileLines), "has 451 lines"},
		{"sizes", "pd/a.go", "// Code generated by x. DO NOT EDIT.\n\npackage pd\n" + strings.Repeat("\n", 500), ""},
		{"sizes", "pd/a.go", "package pd\nfunc f() {" + strings.Repeat("\n", maxFunctionLines) + "}", "f has 91 lines"},
		{"mains", "tools/x/a.go", "package main\nfunc main() {}" + strings.Repeat("\n", maxMainLines), "main only wires"},
		{"mains", "pd/a.go", "package pd\nfunc init() {}", "before main"},
		{"conditions", "pd/a.go", `package pd; var x = a && b || c`, "parentheses"},
		{"conditions", "pd/a_test.go", `package pd; var x = a || b || c && d`, "parentheses"},
		{"conditions", "pd/a.go", `package pd; var x = (a && b) || (c && (d || e))`, ""},
		{"dials", "pd/a.go", `package pd; func f() { grpc.NewClient("a") }`, "dial.GRPC"},
		{"dials", "pd/a.go", `package pd; var connect = grpc.DialContext`, "dial.GRPC"},
		{"dials", "pd/a_test.go", `package pd; func f() { grpc.NewClient("a") }`, ""},
		{"dials", "internal/net/dial/a.go", `package dial; func f() { grpc.NewClient("a") }`, ""},
		{"wording", "pd/a.go", `package pd; var b = strings.Contains(err.Error(), "not yet")`, "wording"},
		{"wording", "router/a.go", `package router; var b = text.MatchString(strings.ToLower(d.Message))`, "wording"},
		{"wording", "kvnode/rocks/a.go", `package rocks; var b = strings.Contains(err.Error(), "Corruption")`, ""},
		{"sleeps", "pd/a.go", `package pd; import "time"; func f() { for { time.Sleep(1) } }`, "sleeps"},
		{"sleeps", "pd/a_test.go", `package pd; import "time"; func f() { time.Sleep(1) }`, "sleeps"},
		{"sleeps", "pd/a.go", "package pd; import \"time\"; func f() { time.Sleep(1) } // the gap", ""},
		{"sleeps", "pd/pdtest/a.go", `package pdtest; import "time"; func f() { for !done() { time.Sleep(1) } }`, ""},
		{"sleeps", "pd/a_test.go", `package pd; import "time"; func f() { for !done() { time.Sleep(1) } }`, ""},
		{"sleeps", "pd/a_test.go", `package pd; import "time"; func f() { for ; !done(); time.Sleep(1) {} }`, ""},
	} {
		t.Run(c.rule+" "+c.file, func(t *testing.T) {
			found := rules[c.rule](plant(t, c.file, c.source))
			switch {
			case c.want == "" && len(found) > 0:
				t.Errorf("%s is allowed, but: %v", c.source, found)
			case c.want != "" && (len(found) != 1 || !strings.Contains(found[0].String(), c.want)):
				t.Errorf("planted %s: want one violation that says %q, got %v", c.source, c.want, found)
			}
		})
	}
}

func importing(pkg string) string {
	return fmt.Sprintf("package a; import _ %q", module+pkg)
}

func plant(t *testing.T, file, source string) []Package {
	t.Helper()
	f, err := parse(file, []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	return []Package{{Path: path.Dir(file), Files: []*File{f}}}
}
