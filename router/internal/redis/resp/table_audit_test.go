package resp_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/shard/request"
)

// auditScene is a server with an audit log, and the connection of a user.
type auditScene struct {
	*redistest.Conn

	t          *testing.T
	addr, file string
}

func newAuditScene(t *testing.T, store resp.Store, user string) *auditScene {
	s := &auditScene{t: t, file: filepath.Join(t.TempDir(), "audit")}
	audit, _ := access.OpenAudit(s.file, slog.New(slog.DiscardHandler))
	g := guard.New(audit, time.Now)
	g.Enforce(resptest.NamespacePolicy(true))
	_, s.addr = resptest.Serve(t, store, func(c *resp.Config) { c.Guard, c.AllowFlush = g, true })
	s.Conn = s.dial(user)
	return s
}

func (s *auditScene) dial(user string) *redistest.Conn {
	c := redistest.Dial(s.t, s.addr)
	resptest.Exchange(s.t, c, "auth "+user+" pw", "+OK")
	return c
}

// takeLines returns the outcome, the action and the target of each new line.
func (s *auditScene) takeLines() (lines []string) {
	text, _ := os.ReadFile(s.file)
	os.Remove(s.file)
	for line := range bytes.Lines(text) {
		var e access.Event
		if err := json.Unmarshal(line, &e); err != nil {
			s.t.Fatal(err)
		}
		lines = append(lines, strings.TrimSpace(e.Outcome+" "+e.Action+" "+e.Target))
	}
	return lines
}

func (s *auditScene) expect(what string, want ...string) {
	s.t.Helper()
	if got := s.takeLines(); !slices.Equal(got, want) {
		s.t.Errorf("after %s the audit log has %q, want %q", what, got, want)
	}
}

func library(name, body string) string {
	return "#!lua name=" + name + "\nredis.register_function('" + name + "', function() " + body + " end)"
}

// auditExamples has a call with an effect for each audited command. The library "old" exists. Another connection, whose ID
// stands for OTHER, has sent the second element.
var auditExamples = map[string][2][]string{
	"client|kill":      {{"client", "kill", "id", "OTHER"}},
	"client|unblock":   {{"client", "unblock", "OTHER"}, {"blpop", "list", "0"}},
	"config|set":       {{"config", "set", "notify-keyspace-events", ""}},
	"flushall":         {{"flushall"}},
	"flushdb":          {{"flushdb"}},
	"function|delete":  {{"function", "delete", "old"}},
	"function|flush":   {{"function", "flush"}},
	"function|kill":    {{"function", "kill"}, {"fcall", "old", "0"}},
	"function|load":    {{"function", "load", library("new", "")}},
	"function|restore": {{"function", "restore", string(rdb.EncodeLibraries([][]byte{[]byte(library("new", ""))}))}},
	"latency|reset":    {{"latency", "reset"}},
	"monitor":          {{"monitor"}},
	"script|flush":     {{"script", "flush"}},
	"script|kill":      {{"script", "kill"}, {"eval", "while true do end", "0"}},
	"slowlog|reset":    {{"slowlog", "reset"}},
}

func TestEveryAdministrativeCommandIsAuditedOnceOrSaysWhyNot(t *testing.T) {
	for name, columns := range resp.AuditColumns() {
		action, example := columns[0], auditExamples[name]
		if (action == "") == (columns[1] == "") || (action == "") != (example[0] == nil) {
			t.Errorf("%s needs either an action and a row in auditExamples, or a reason: it has %q", name, columns)
			continue
		}
		for _, inMulti := range []bool{false, true} {
			if action == "" || (inMulti && (name == "monitor" || example[1] != nil)) {
				continue
			}
			s := newAuditScene(t, resptest.NewStore(), "root")
			s.Do("function", "load", library("old", "while true do end"))
			s.takeLines()
			other, args := s.dial("root"), slices.Clone(example[0])
			if at := slices.Index(args, "OTHER"); at >= 0 {
				args[at] = strings.Trim(other.Do("client", "id"), ":\r\n")
			}
			switch {
			case example[1] != nil:
				other.Send(redistest.Encode(example[1]...))
				waittest.Until(t, name+" has an effect", func() bool { return slices.Contains([]string{"+OK\r\n", ":1\r\n"}, s.Do(args...)) })
			case inMulti:
				s.Do("multi")
				s.Do(args...)
				s.Do("exec")
			default:
				s.Do(args...)
			}
			if lines := s.takeLines(); len(lines) != 1 || !strings.HasPrefix(lines[0], "done "+action) {
				t.Errorf("%s (in MULTI: %v) has left %q", name, inMulti, lines)
			}
		}
	}
}

func TestOnlyCommittedChangesOfLibrariesAreAudited(t *testing.T) {
	const of = " the libraries of namespace shop; "
	s := newAuditScene(t, resptest.NewStore(), "shop")
	resptest.Exchange(t, s.Conn, "function flush; function delete a; function load nonsense; function list", "+OK -ERR -ERR *0")
	s.expect("commands that change nothing")

	transaction := func(commands ...[]string) {
		s.Do("multi")
		for _, args := range commands {
			s.Do(args...)
		}
		s.Do("exec")
	}
	load := func(name string) []string { return []string{"function", "load", library(name, "")} }
	transaction(load("a"), load("b"), load("a"), []string{"function", "delete", "a"})
	s.expect("a transaction", "done function|load"+of+"stored a", "done function|load"+of+"stored b", "done function|delete"+of+"removed a")

	s.Do("watch", "k")
	s.dial("shop").Do("set", "k", "1")
	transaction(load("c"))
	transaction(load("c"), []string{"flushdb"}, []string{"set", strings.Repeat("k", 5000), "1"})
	s.expect("transactions that commit nothing")

	s.Do("function", "restore", string(rdb.EncodeLibraries([][]byte{[]byte(library("d", ""))})), "flush")
	s.Do("eval", "return redis.call('flushdb')", "0")
	s.expect("a restore and a script", "done function|restore"+of+"stored d; removed b", `done delete_range all keys with prefix "{__ns:shop__}0:"`)
}

func TestAChangeOfLibrariesThatRunsAgainIsAuditedOnce(t *testing.T) {
	store := resptest.NewStore()
	other := newAuditScene(t, store, "shop")
	var commits atomic.Int32
	s := newAuditScene(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
		if request.Writes(r) && commits.Add(1) == 1 {
			other.Do("function", "load", library("first", ""))
		}
		return nil
	}), "shop")
	if got := s.Do("function", "load", library("second", "")); !strings.Contains(got, "second") || commits.Load() != 2 {
		t.Fatalf("%q after %d commits", got, commits.Load())
	}
	s.expect("a conflict", "done function|load the libraries of namespace shop; stored second")
}
