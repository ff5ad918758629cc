package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/miruvor/miruvor/router/client"
)

// stepTimeout is the timeout of the clients. It only keeps a failing test from hanging.
const stepTimeout = 30 * time.Second

// sdkCase is one case of router/sdk/cases.yaml. Its steps are parsed when their variables are known.
type sdkCase struct {
	Name       string
	Everywhere bool // run the case in each of sdkLayouts
	Steps      []map[string]any
}

// sdkLayout says where the keys of a case lie.
type sdkLayout struct {
	name      string
	prefix    string // with %s for a name of the case's own
	namespace string // if set, both clients connect with only the token of its user
}

var sdkLayouts = []sdkLayout{
	{"all shards", "%s/", ""},
	{"one shard", "{%s}/", ""},
	{"a namespace", "%s/", "compact"},
	{"a spread namespace", "%s/", "spread"},
}

func readSDKCases(t *testing.T) (cases []sdkCase) {
	text, err := os.ReadFile("../../../router/sdk/cases.yaml")
	if err = cmp.Or(err, yaml.Unmarshal(text, &cases)); err != nil || len(cases) == 0 {
		t.Fatalf("%d cases: %v", len(cases), err)
	}
	return cases
}

// sdkStep is a step of a case, and the request to a driver.
type sdkStep struct {
	Call  string `json:"call"`
	Fault string `json:"fault,omitempty"`
	Ctl   string `json:"ctl,omitempty"`
	Do    string `json:"do,omitempty"`

	By     string    `json:"by,omitempty"`
	Until  bool      `json:"until,omitempty"`
	Start  bool      `json:"start,omitempty"`
	Want   sdkResult `json:"want,omitempty"`
	Rises  bool      `json:"rises,omitempty"`  // the result's version exceeds the last one
	Shared bool      `json:"shared,omitempty"` // a message has had several requests

	Routers   string  `json:"routers,omitempty"`
	CA        string  `json:"ca,omitempty"`
	Cert      string  `json:"cert,omitempty"`
	CertKey   string  `json:"cert_key,omitempty"`
	User      *string `json:"user,omitempty"`
	Password  *string `json:"password,omitempty"`
	Bearer    string  `json:"bearer,omitempty"`
	TokenFile string  `json:"token_file,omitempty"`
	Namespace string  `json:"namespace,omitempty"`
	Database  *int    `json:"database,omitempty"`
	TimeoutMs int     `json:"timeout_ms,omitempty"`

	Key       string            `json:"key"`
	Value     string            `json:"value"`
	Size      int               `json:"size,omitempty"` // of a value of zero bytes
	Delta     string            `json:"delta,omitempty"`
	When      string            `json:"when,omitempty"`
	TTLMs     int               `json:"ttl_ms,omitempty"`
	KeepTTL   bool              `json:"keep_ttl,omitempty"`
	Previous  bool              `json:"previous,omitempty"`
	Keys      []string          `json:"keys,omitempty"`
	OneMoment bool              `json:"one_moment,omitempty"`
	Ops       []sdkStep         `json:"ops,omitempty"`
	Compare   map[string]string `json:"compare,omitempty"`
	Held      bool              `json:"held,omitempty"` // compare the last claim
	Success   []sdkStep         `json:"success,omitempty"`
	Failure   []sdkStep         `json:"failure,omitempty"`

	In        string    `json:"in,omitempty"`        // names a transaction or snapshot
	As        string    `json:"as,omitempty"`        // names a call of a transaction that the driver does not wait for
	Of        string    `json:"of,omitempty"`        // the call whose result the driver waits for
	Unchanged bool      `json:"unchanged,omitempty"` // compare the range and the records of the last list
	Meddle    []sdkStep `json:"meddle,omitempty"`
	Raise     bool      `json:"raise,omitempty"`

	Type     string     `json:"type,omitempty"` // of a collection
	Elements [][]string `json:"elements,omitempty"`

	Loose       bool   `json:"loose,omitempty"`
	Prefix      string `json:"prefix,omitempty"`
	From        string `json:"from,omitempty"`
	To          string `json:"to,omitempty"`
	After       string `json:"after,omitempty"`
	KeysOnly    bool   `json:"keys_only,omitempty"`
	WithWatch   bool   `json:"with_watch,omitempty"`
	Established bool   `json:"established,omitempty"`
	Commits     bool   `json:"commits,omitempty"`
	Limit       uint64 `json:"limit,omitempty"`
	Reverse     bool   `json:"reverse,omitempty"`
	WithState   bool   `json:"with_state,omitempty"`
	Token       string `json:"token,omitempty"`
	Outages     bool   `json:"outages,omitempty"`
	Changes     bool   `json:"changes,omitempty"` // skip the event ready
	First       int    `json:"first,omitempty"`
	Count       int    `json:"count,omitempty"`
}

type sdkResult = map[string]any

// sdkDriver makes calls with one language's client.
type sdkDriver interface{ call(sdkStep) sdkResult }

// caseRun is one case in one language.
type caseRun struct {
	t       *testing.T
	cluster *sdkCluster
	routers *faultyRouters
	driver  sdkDriver
	direct  *goDriver
	prefix  string

	variables map[string]string
	items     []string // of all calls of next
	join      func()   // of the step that was started
}

func (c *sdkCluster) runCases(t *testing.T, driver sdkDriver, cases []sdkCase) {
	for _, one := range cases {
		if !one.Everywhere {
			t.Run(one.Name, func(t *testing.T) { c.runCase(t, driver, sdkLayouts[0], one.Steps) })
			continue
		}
		for _, layout := range sdkLayouts {
			t.Run(one.Name+" in "+layout.name, func(t *testing.T) { c.runCase(t, driver, layout, one.Steps) })
		}
	}
}

func (c *sdkCluster) runCase(t *testing.T, driver sdkDriver, layout sdkLayout, steps []map[string]any) *faultyRouters {
	name := fresh()
	r := &caseRun{
		t: t, cluster: c, routers: newFaultyRouters(t, c.conn, c.serverCreds), driver: driver, direct: &goDriver{ctx: t.Context()},
		prefix: fmt.Sprintf(layout.prefix, name), variables: maps.Clone(c.variables),
	}
	r.variables["user"] = "user-" + name
	r.variables["file"] = t.TempDir() + "/token"
	r.variables["balancer"] = r.routers.balancer.addr
	defer r.direct.close()
	connect := sdkStep{Call: "connect"}
	if layout.namespace != "" {
		connect.User, connect.Password, connect.Bearer = new(""), new(""), c.tokens[layout.namespace]
	}
	r.run(connect)
	connect.By, connect.Routers = "go", c.router.addr
	r.run(connect)
	for _, step := range steps {
		r.run(r.parse(step))
	}
	if r.routers.locked(func() bool {
		return r.routers.onNextReply != nil || r.routers.busyLast || r.routers.stopNext || r.routers.held != nil
	}) {
		t.Error("a fault has not struck")
	}
	return r.routers
}

func (r *caseRun) parse(step map[string]any) (s sdkStep) {
	encoded, _ := json.Marshal(step)
	text := os.Expand(strings.ReplaceAll(string(encoded), "@", r.prefix), func(name string) string { return r.variables[name] })
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		r.t.Fatalf("%s: %v", text, err)
	}
	return s
}

func (r *caseRun) run(s sdkStep) {
	// A cluster's methods fail the test that they were given.
	admin := &cluster{t: r.t, pd: r.cluster.pd, router: r.cluster.router}
	switch {
	case s.Call != "":
		r.call(s)
	case s.Ctl != "":
		r.variables["out"] = strings.TrimSpace(admin.ctl(strings.Fields(s.Ctl)...))
	case s.Do == "join":
		r.join()
	case s.Do == "hold" || s.Do == "release":
		r.holdOrRelease(s)
	case s.Do == "save":
		if err := os.WriteFile(r.variables["file"], []byte(s.Value+"\n"), 0o600); err != nil {
			r.t.Fatal(err)
		}
	case s.Do == "fill":
		r.fill(s)
	case s.Do == "seen":
		r.expectSeen(s.Count)
	case s.Do == "first":
		if first, _, _ := strings.Cut(r.items[0], ", "); first != s.Value {
			r.t.Fatalf("the first event is %q, want %q", first, s.Value)
		}
	case s.Do == "failed-over":
		if err := r.routers.balancer.checkFailover(); err != nil {
			r.t.Fatal(err)
		}
	case s.Do == "connections":
		eventually(r.t, stepTimeout, "the end of spare connections", func() error { return r.routers.balancer.checkOpen(s.Count) })
	case s.Do == "split":
		r.cluster.splitting.Lock()
		defer r.cluster.splitting.Unlock()
		admin.split(admin.shardList()[0].ID, time.Minute)
	case s.Do == "await-stream":
		eventually(r.t, stepTimeout, "a watch", func() error {
			if r.routers.locked(func() bool { return r.routers.streaming == nil }) {
				return errors.New("none has begun")
			}
			return nil
		})
	case !r.routers.arm(s.Fault, s.Count):
		r.t.Fatalf("unknown step %+v", s)
	}
}

// holdOrRelease does nothing for Go, whose transactions make their calls in turn. It shows what the others must give.
func (r *caseRun) holdOrRelease(s sdkStep) {
	if _, isGo := r.driver.(*goDriver); isGo {
		return
	}
	if s.Do == "hold" {
		r.routers.hold(s.Key)
		return
	}
	eventually(r.t, stepTimeout, "an answer to hold back", r.routers.release)
}

func (r *caseRun) call(s sdkStep) {
	driver := r.driver
	if s.By == "go" {
		driver = r.direct
	}
	if s.Call == "connect" {
		s.Routers = cmp.Or(s.Routers, r.routers.addrs())
		s.CA = cmp.Or(s.CA, r.cluster.ca)
		s.User = cmp.Or(s.User, new("app"))
		s.Password = cmp.Or(s.Password, &r.cluster.password)
	}
	if s.Until {
		eventually(r.t, stepTimeout, s.Call, func() error { return r.check(s, driver.call(s)) })
		return
	}
	var got sdkResult
	var running sync.WaitGroup
	running.Go(func() { got = driver.call(s) })
	join := func() {
		running.Wait()
		if err := r.check(s, got); err != nil {
			r.t.Fatalf("%s %s %s: %v", s.Call, s.In, s.Key, err)
		}
	}
	if s.Start {
		r.join = join
		return
	}
	join()
}

// check compares a result with what the step wants, and keeps its variables.
func (r *caseRun) check(s sdkStep, result sdkResult) error {
	var got sdkResult
	encoded, _ := json.Marshal(result)
	_ = json.Unmarshal(encoded, &got) // gives all drivers' results the same types
	if !containsJSON(got, s.Want) {
		return fmt.Errorf("got %.500s, want %v", encoded, s.Want)
	}
	if s.Shared && r.routers.locked(func() bool { return !r.routers.shared }) {
		return errors.New("each request had a message of its own")
	}
	version, _ := strconv.ParseUint(fmt.Sprint(got["version"]), 10, 64)
	if last, _ := strconv.ParseUint(r.variables["version"], 10, 64); s.Rises && version <= last {
		return fmt.Errorf("version %d follows version %d", version, last)
	}
	if version != 0 {
		r.variables["version"] = fmt.Sprint(version)
	}
	if items, ok := got["items"].([]any); ok {
		r.variables["token"] = fmt.Sprint(got["token"])
		for _, item := range items {
			r.items = append(r.items, item.(string))
		}
	}
	return nil
}

// containsJSON reports whether got has all that want has, and no error besides. An error is wanted as a pattern,
// and its message as a pattern for a part of it.
func containsJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		failure, _ := got["error"].(string)
		pattern, _ := want["error"].(string)
		message, _ := got["message"].(string)
		if part, _ := want["message"].(string); !regexp.MustCompile(part).MatchString(message) {
			return false
		}
		for name := range want {
			if name != "error" && name != "message" && !containsJSON(got[name], want[name]) {
				return false
			}
		}
		return regexp.MustCompile("^" + pattern + "$").MatchString(failure)
	case []any:
		got, _ := got.([]any)
		return slices.EqualFunc(got, want, containsJSON)
	}
	return got == want
}

func (r *caseRun) numberedKey(i int) string { return fmt.Sprintf("%s%03d", r.prefix, i) }

func (r *caseRun) fill(s sdkStep) {
	for i := range s.Count {
		if _, err := r.direct.kv.Put(r.t.Context(), []byte(r.numberedKey(s.First+i)), bytes.Repeat([]byte("v"), s.Size), client.IfAbsent()); err != nil {
			r.t.Fatal(err)
		}
	}
}

// expectSeen expects each of the first keys once: from a scan in order, from a watch in any.
func (r *caseRun) expectSeen(count int) {
	var got, want []string
	for _, item := range r.items {
		if item != "ready" {
			got = append(got, strings.TrimPrefix(item, "put "))
		}
	}
	if slices.Contains(r.items, "ready") {
		slices.Sort(got)
	}
	for i := range count {
		want = append(want, r.numberedKey(i))
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("want %d keys, each once, and got %d: %q", count, len(got), got)
	}
}
