package router_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	plans "github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/command"
)

// joinedBudgets has the accounts of each budget in the router's source.
var joinedBudgets = map[string]string{
	"router.r.unread":    "responses",
	"calls.budget":       "gathered",
	"dispatch.bytes":     "requests",
	"dispatch.keyWaits":  "key_waits",
	"etcd.bodies":        "etcd_json",
	"etcd.buffers":       "etcd_watch_buffers",
	"etcd.count":         "etcd_watches",
	"pubsub.queued":      "published",
	"pubsub.subscribed":  "subscriptions",
	"resp.budget":        "redis",
	"resp.buffers":       "redis_buffers",
	"resp.s.shares":      "redis_connections",
	"rest.budget":        "http",
	"rest.multiplexed":   "http2_requests",
	"rpc.backlog":        "grpc_backlog",
	"calls.Open":         "grpc_connections http_connections",
	"scan.scans":         "scans",
	"script.memory":      "scripts",
	"sentinel.limited":   "sentinel_connections",
	"untrusted.calls":    "grpc_calls anonymous_calls etcd_calls etcd_login_calls",
	"untrusted.messages": "grpc_messages anonymous_messages etcd_messages etcd_login_messages",
	"watch.buffers":      "watch_buffers",
	"watch.slots":        "watches",
}

// exemptBudgets says why each of the others needs no account.
var exemptBudgets = map[string]string{
	"watch.unlimited":        "each of the router's own watches holds one message at a time",
	"router.runner.Held":     "joins the account that its protocol names",
	"dispatch.requests":      "counts requests, for which their listeners are charged",
	"dispatch.renewals":      "counts renewals, for which their listeners are charged",
	"dispatch.reserve":       "counts the requests of quiet tenants, for which their listeners are charged",
	"dispatch.waiting":       "is a part of dispatch.requests",
	"rpc.unary":              "is a part of dispatch.requests",
	"rpc.waiting":            "is a part of dispatch.requests",
	"resp.lasting":           "is a part of resp.budget",
	"resp.bytes":             "is a part of resp.budget",
	"etcd.c.UnreadResponses": "is for tests; a router passes router.r.unread",
	"etcd.runner.Held":       "is for a router without a plan of its memory, and so without a ceiling",
	"sentinel.none":          "has no room",
	"fairlru.weights":        "divides a cache",
	"tracking.prefixRoom":    "divides a cache",
	"tracking.users":         "divides a cache",
}

func TestEveryBudgetIsUnderTheCeiling(t *testing.T) {
	declared := declaredBudgets(t)
	for name := range declared {
		if joinedBudgets[name] == "" && exemptBudgets[name] == "" {
			t.Errorf("the budget %s is new: give it an account in internal/process/memory/router.go, join that, and list it here", name)
		}
	}
	c := router.Config{SentinelAddr: "127.0.0.1:0", EtcdAddr: "127.0.0.1:0"}
	c.DivideMemory(512 * plans.MiB)
	_, metrics := livetest.StatusPage(t, livetest.Open(t, 1, c), "/metrics")
	if joined, all := strings.Count(metrics, "memory_used_bytes{"), reflect.TypeFor[plans.Accounts]().NumField(); joined != all {
		t.Errorf("budgets have joined %d of %d accounts", joined, all)
	}
	manual, _ := os.ReadFile("../docs/reference/memory.md")
	for name, accounts := range joinedBudgets {
		for account := range strings.FieldsSeq(accounts) {
			joined, documented := strings.Contains(metrics, `budget="`+account+`"`), strings.Contains(string(manual), "`"+account+"`")
			if !declared[name] || !joined || !documented {
				t.Errorf("%s with the account %s: exists %v, has joined %v, is in memory.md %v", name, account, declared[name], joined, documented)
			}
		}
	}
}

// declaredBudgets names each budget and limit of connections by its package, and its field or variable.
func declaredBudgets(t *testing.T) map[string]bool {
	paths, _ := filepath.Glob("*.go")
	for _, dir := range []string{"internal", "routing", "../internal/net"} {
		filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			paths = append(paths, path)
			return err
		})
	}
	found := map[string]bool{}
	for _, path := range paths {
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if text := types.ExprString(s); text == "budget.Budget" || text == "budget.Shared" || s.Sel.Name == "NewShares" {
					for _, name := range holdersOf(parents) {
						found[file.Name.Name+"."+name.Name] = true
					}
				}
			}
			_, pointer := n.(*ast.StarExpr)
			return !pointer
		})
	}
	return found
}

// holdersOf returns the names that the innermost of some nodes declares or assigns.
func holdersOf(nodes []ast.Node) []*ast.Ident {
	switch n := nodes[len(nodes)-1].(type) {
	case *ast.Field:
		if n.Names != nil {
			return n.Names
		}
	case *ast.ValueSpec:
		return n.Names
	case *ast.TypeSpec:
		return []*ast.Ident{n.Name}
	case *ast.FuncDecl:
		return []*ast.Ident{n.Name}
	case *ast.KeyValueExpr:
		return []*ast.Ident{{Name: types.ExprString(n.Key)}}
	case *ast.AssignStmt:
		return []*ast.Ident{{Name: types.ExprString(n.Lhs[0])}}
	}
	return holdersOf(nodes[:len(nodes)-1])
}

func TestTheReservesServeTheLargestValuesWhileTheCeilingIsFull(t *testing.T) {
	c := router.Config{DefaultTimeout: time.Minute}
	c.DivideMemory(512 * plans.MiB)
	h := livetest.Open(t, 1, c)
	h.Router.HoldResponses(512 * plans.MiB)
	value := strings.Repeat("v", command.MaxValue)

	batch := &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{livetest.PutOf("a", value), livetest.PutOf("b", value[1024:])}, Atomic: true}
	if _, err := h.KV.BatchWrite(t.Context(), batch); err != nil {
		t.Errorf("gRPC: %v", err)
	}
	if status, body := h.HTTP(t, "PUT", "/v1/kv/c", value); status != http.StatusOK {
		t.Errorf("HTTP: %d %s", status, body)
	}
	if _, body := h.HTTP(t, "GET", "/v1/kv/a", ""); body != value {
		t.Errorf("HTTP: %.200s", body)
	}
	redis := redistest.Dial(t, h.Router.RedisAddr())
	if got := redis.Do("getset", "c", value); !strings.HasSuffix(got, value+"\r\n") {
		t.Errorf("Redis: %.200s", got)
	}
	redis.Do("ping") // the memory of the last reply is now released
	var got string
	for range 2 { // each holds 10 MiB
		holder := redistest.Dial(t, h.Router.RedisAddr())
		holder.Do("multi")
		got = holder.Do(append([]string{"mset"}, slices.Repeat([]string{"c", value[:16<<10]}, 640)...)...)
	}
	if !strings.HasPrefix(got, "-TRYAGAIN") {
		t.Errorf("beyond its reserve, Redis answers %q", got)
	}
}
