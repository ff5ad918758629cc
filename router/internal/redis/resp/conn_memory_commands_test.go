package resp_test

import (
	"bytes"
	"context"
	"crypto/sha1"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// largestForms maps the largest arguments to the commands that take them.
//
//	KEY    the longest key, which holds the longest value
//	VALUE  the longest value
//	PART   a quarter of that
//	REST   one argument that fills the command
//	...    what follows is repeated until the command is full, with a counter for #
var largestForms = map[string]string{
	"": `quit reset multi exec discard unwatch time role dbsize randomkey readonly readwrite asking command flushall flushdb
		client|id client|getname client|info client|getredir client|trackinginfo client|help command|count command|help config|help
		acl|whoami acl|users acl|list acl|save acl|help script|flush script|kill script|help function|flush function|help
		function|dump function|stats function|kill
		slowlog|len slowlog|reset slowlog|help latency|latest latency|reset latency|help monitor pubsub|numpat pubsub|help
		lastsave module|list module|help`,
	"1":                           "select acl|genpass slowlog|get",
	"1 1":                         "wait swapdb",
	"0 1 1":                       "waitaof",
	"1 error":                     "client|unblock",
	"on":                          "client|no-evict client|no-touch client|reply",
	"KEY":                         "get getdel strlen type incr decr persist ttl pttl expiretime pexpiretime pubsub|channels pubsub|shardchannels",
	"KEY 1":                       "incrby decrby incrbyfloat getbit expire pexpire expireat pexpireat",
	"KEY 0 -1":                    "getrange substr",
	"KEY 33554431 1":              "setbit",
	"KEY persist":                 "getex",
	"KEY {t}other":                "rename renamenx copy",
	"KEY VALUE":                   "setnx getset append delifeq publish spublish",
	"KEY VALUE get":               "set",
	"KEY ifeq VALUE":              "delex",
	"KEY 1 VALUE":                 "setex psetex",
	"KEY 0 VALUE":                 "setrange",
	"REST":                        "ping echo auth keys cluster client|setname acl|getuser script|load function|load function|delete function|restore",
	"yes":                         "client|caching",
	"notify-keyspace-events REST": "config|set",
	"on bcast ... prefix #.":      "client|tracking",
	"3 setname REST":              "hello",
	"lib-name REST":               "client|setinfo",
	"libraryname REST":            "function|list",
	"filterby pattern REST":       "command|list",
	"0 match REST":                "scan",
	"... {t}#": `mget del unlink exists touch watch info config|get acl|deluser script|exists pubsub|numsub pubsub|shardnumsub
		subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe`,
	"... {t}# v":             "mset msetnx",
	"... time":               "command|info command|docs",
	"mget ... #":             "command|getkeys",
	"id ... #":               "client|list",
	"id 9 ... addr #":        "client|kill",
	"ann ... ~#":             "acl|setuser",
	"return(ARGV) 1 a ... #": "eval eval_ro",
	"SHA 1 a ... #":          "evalsha evalsha_ro fcall fcall_ro",
}

func TestEveryCommandIsChargedForItsLargestForm(t *testing.T) {
	missing := resp.CommandNames()
	for form, names := range largestForms {
		expanded := sync.OnceValues(func() (int, string) { return expand(form) })
		for name := range strings.FieldsSeq(names) {
			if !slices.Contains(missing, name) {
				t.Errorf("%s is no command, or has two forms", name)
			}
			missing = slices.DeleteFunc(missing, func(other string) bool { return other == name })
			t.Run(name, func(t *testing.T) {
				slowtest.Skip(t)
				count, arguments := expanded()
				words := strings.Split(name, "|")
				_, head, _ := strings.Cut(redistest.Encode(words...), "\r\n")
				checkCharges(t, "*"+strconv.Itoa(len(words)+count)+"\r\n"+head, arguments)
			})
		}
	}
	missing = slices.DeleteFunc(missing, func(name string) bool { return strings.HasSuffix(name, "|help") })
	for _, row := range resp.RowsWithKeys() {
		if i := slices.Index(missing, row.Name); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
			t.Run(row.Name, func(t *testing.T) { checkDerivedForm(t, row) })
		}
	}
	if len(missing) > 0 {
		t.Errorf("add %v to largestForms", missing)
	}
}

// checkDerivedForm serves the commands with keys that largestForms does not name. One with any number
// of arguments gets more than an op may hold, and any other the longest value as its last.
func checkDerivedForm(t *testing.T, row resp.Row) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // not slowtest.Skip, because these take minutes under the race detector
	}
	args := slices.Clone(row.Args)
	if row.Variadic {
		args = append(args, slices.Repeat([]string{"PART"}, 8)...)
	} else if len(args) > 1 {
		args[len(args)-1] = "VALUE"
	}
	words := strings.Split(row.Name, "|")
	count, arguments := expand(strings.Join(args, " "))
	_, head, _ := strings.Cut(redistest.Encode(words...), "\r\n")
	measureCharges(t, "*"+strconv.Itoa(len(words)+count)+"\r\n"+head, arguments)
}

// The largest forms of these are refused before they are planned.
func TestPlansThatFitAreCharged(t *testing.T) {
	slowtest.Skip(t)
	keys := resptest.Numbered("{t}", 20_000)
	for name, commands := range map[string]string{
		"watch":         resptest.Commands("watch " + keys),
		"msetnx":        resptest.Commands("msetnx " + keys),
		"msetex":        resptest.Commands("msetex 10000 " + keys + " ex 100"),
		"many keys":     resptest.Commands("multi; mget " + keys + "; exec"),
		"atomic mget":   resptest.Commands("mget " + resptest.Numbered("k", 16_000)),
		"atomic mset":   resptest.Commands("mset " + resptest.Numbered("k", 32_000)),
		"large job":     resptest.Commands("msetnx " + resptest.Numbered("k", 16_000)),
		"union":         resptest.Commands("zunion 16000 " + resptest.Numbered("k", 16_000)),
		"pop":           resptest.Commands("lmpop 16000 " + resptest.Numbered("k", 16_000) + " left"),
		"many commands": resptest.Commands("multi; " + strings.Repeat("incr a; ", 20_000) + "exec"),
	} {
		t.Run(name, func(t *testing.T) { checkCharges(t, "", commands) })
	}
}

const echoScript = "return(ARGV)"

// expand encodes the arguments of a form.
func expand(form string) (count int, encoded string) {
	var out strings.Builder
	room := resp.MaxCommandBytes - 256 // for the name, and the last repetition
	if testing.Short() {
		room /= 8
	}
	add := func(word string) {
		switch word {
		case "KEY":
			word = "{t}" + strings.Repeat("k", command.MaxKey-3)
		case "VALUE":
			word = strings.Repeat("v", command.MaxValue)
		case "PART":
			word = strings.Repeat("p", command.MaxValue/4)
		case "REST":
			word = strings.Repeat("r", room)
		case "SHA":
			word = fmt.Sprintf("%x", sha1.Sum([]byte(echoScript)))
		}
		out.WriteString("$" + strconv.Itoa(len(word)) + "\r\n" + word + "\r\n")
		room -= len(word) + len("\r\n") + resp.ArgOverhead
		count++
	}
	first, repeated, _ := strings.Cut(form, "...")
	for word := range strings.FieldsSeq(first) {
		add(word)
	}
	for i := 0; repeated != "" && room > 0; i++ {
		for word := range strings.FieldsSeq(repeated) {
			add(strings.Replace(word, "#", strconv.Itoa(i), 1))
		}
	}
	return count, out.String()
}

func checkCharges(t *testing.T, head, rest string) {
	reply := measureCharges(t, head, rest)
	for _, illegal := range []string{"wrong number", "unknown", "syntax error", "the command has more", "NOSCRIPT"} {
		if strings.HasPrefix(reply, "-") && strings.Contains(reply, illegal) {
			t.Errorf("the form is not legal: %q", reply)
		}
	}
}

// measureCharges sends commands to a server with the budgets of the smallest router.
func measureCharges(t *testing.T, head, rest string) (reply string) {
	const maxHeld = 32 << 20
	store := &probedStore{Store: resptest.NewStore()}
	s, err := resp.New(resp.Config{Store: store, MaxHeldBytes: maxHeld, AllowFlush: true})
	if err != nil {
		t.Fatal(err)
	}
	head = resptest.Commands("client reply skip; script load "+echoScript) + head
	c := &probedConn{scripted: scripted{says: io.MultiReader(strings.NewReader(head), strings.NewReader(rest)), closed: make(chan struct{})}}
	c.probe = heaptest.Start(s.Charged)
	store.probe = c.probe
	l := once{make(chan net.Conn, 1)}
	l.conns <- c
	close(l.conns)
	if err := s.Serve(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	<-c.closed
	runtime.KeepAlive(rest)
	c.probe.Check(t, 1<<20)
	waittest.Until(t, "nothing is charged", func() bool { return s.Charged() == 0 })
	return c.reply
}

// probedConn keeps only the beginning of the replies.
type probedConn struct {
	scripted

	probe *heaptest.Probe
	reply string
}

func (c *probedConn) Read(b []byte) (int, error) {
	n, err := c.scripted.Read(b)
	if err != nil {
		c.probe.Sample("after the command")
	}
	return n, err
}

func (c *probedConn) Write(b []byte) (int, error) {
	if c.reply == "" {
		c.reply = string(b[:min(len(b), 200)])
	}
	c.probe.Sample("while replying")
	return len(b), nil
}

// probedStore keeps nothing. Only the longest keys exist.
type probedStore struct {
	*resptest.Store
	probe *heaptest.Probe
}

func (s *probedStore) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.StartInternal(r, transact.Options{}, respond)
}

func (s *probedStore) StartInternal(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
	s.probe.Sample("while asking a store")
	switch w, get := write.Of(r), r.GetGet(); {
	case get != nil && get.Op == nil:
		got := &kvpb.GetResponse{Found: len(get.Key) == command.MaxKey}
		if got.Found && !get.OmitValue {
			got.Value = bytes.Repeat([]byte("v"), command.MaxValue)
		}
		respond(&kvpb.Response{Answer: &kvpb.Response_Get{Get: got}})
	case w.Op != 0 && w.Op != command.Collection:
		result := write.Result{Op: w.Op, Applied: true}
		if w.ReturnPrevious {
			result.Previous = &kvpb.Record{Value: make([]byte, command.MaxValue)}
		}
		respond(result.Response())
	default:
		if txn := resptest.TxnOf(r); txn != nil {
			txn.Compare = nil // they would fail in an empty store
		}
		resptest.NewStore().StartInternal(r, transact.Options{}, respond)
	}
}

func (s *probedStore) StartTxn(_ context.Context, r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	s.StartTxnInternal(r, o, respond)
}

func (s *probedStore) StartTxnInternal(r *kvpb.Request, o transact.Options, respond resptest.RespondFunc) {
	s.Coordinate(s.StartInternal, r, o, respond)
}
