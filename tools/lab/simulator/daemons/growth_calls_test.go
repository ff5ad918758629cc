package daemons

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// pollPause lets the routers renew their requests for changes, which they delay after a page that matched no listener.
const pollPause = 30 * time.Millisecond

// call is one case of a [row].
type call struct {
	row
	steps []string
	fill  [][]string // Redis commands that create its data
}

func (c call) String() string { return fmt.Sprintf("%s (%s)", strings.Join(c.steps, "; "), c.in) }

// allCalls returns the cases of the table. It adds a flat case for each further command that the test of costs runs.
func allCalls() (all []call) {
	var named []string
	add := func(r row, text string, fill [][]string) {
		c := call{row: r, fill: fill}
		for step := range strings.SplitSeq(text, ";") {
			c.steps = append(c.steps, strings.TrimSpace(step))
		}
		all = append(all, c)
	}
	for _, r := range callRows() {
		for _, text := range splitCases(r.of) {
			add(r, text, nil)
			if r.in == spreadTenant {
				named = append(named, nameOf(text))
			}
		}
	}
	for _, d := range datasets() {
		for _, text := range splitCases(d.flat + "|" + d.linear) {
			if name := nameOf(text); !slices.Contains(named, name) {
				named = append(named, name)
				add(row{in: spreadTenant}, text, append([][]string{{"del", "k", "few", "copy", "other"}}, d.fill(fewElements)...))
			}
		}
	}
	return all
}

// measure runs a case on a new connection, and returns what its last step has cost.
func (s *scene) measure(c call) bill {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	x := &conversation{scene: s, ctx: ctx, as: c.in, redis: s.connect(s.router, c.in, "hello 3")}
	defer x.end()
	s.serial++
	for _, args := range c.fill {
		x.redis.Do(args...)
	}
	var spent bill
	for i, step := range c.steps {
		step, refused := strings.CutPrefix(step, "!")
		var err error
		if i < len(c.steps)-1 {
			err = x.say(step)
		} else {
			time.Sleep(pollPause) // in virtual time
			before := s.matchesFor(step)
			spent, _ = s.spend(func() { err = x.say(step) })
			spent[matches] = s.matchesFor(step) - before
		}
		if (err != nil) != refused { // A refusal would pass for cheap.
			s.t.Errorf("%v: %s answers with the error %v", c, step, err)
		}
	}
	return spent
}

// matchesFor reads the router's count of matches. That is slow, so it does so only for a step that publishes.
func (s *scene) matchesFor(step string) int {
	if !strings.Contains(step, "PUBLISH") {
		return 0
	}
	return s.metric(s.router, "miruvor_router_pubsub_pattern_comparisons_total")[0]
}

// conversation runs the steps of one case.
type conversation struct {
	scene *scene
	ctx   context.Context // ends the streams that a step has left open
	as    tenant
	redis *redistest.Conn
	reply string // the value of $reply
	holds string // "Cut" or "Snapshot", if $reply is the token of one
}

func (x *conversation) end() {
	x.redis.Close()
	if x.holds != "" {
		x.scene.must(x.say("KV/Release" + x.holds + " token:$reply"))
	}
}

func (x *conversation) say(step string) (err error) {
	s := x.scene
	words := strings.NewReplacer("$first", element(0), "$mid", element(fewElements/2), "$half", strconv.Itoa(fewElements/2), "$token", s.tokens[x.as],
		"$new", strconv.Itoa(s.serial), "$reply", x.reply, "$script", "return redis.call('get', KEYS[1])", "$library", costsLibrary)
	switch verb, rest, _ := strings.Cut(step, " "); {
	case verb == "connect":
		s.connect(s.router, x.as).Close()
	case verb == "elsewhere":
		s.connect(s.routers[1], x.as, "hello 3", rest)
	case verb == "etcd":
		path, body, _ := strings.Cut(words.Replace(rest), " ")
		x.reply, err = s.callEtcd(x.ctx, path, body)
		return err
	case strings.Contains(verb, "/"):
		response, err := s.callGRPC(x.ctx, x.as, verb, words.Replace(rest))
		if created, ok := strings.CutPrefix(verb, "KV/Create"); ok {
			x.holds, x.reply = created, strconv.Quote(string(response.Get(response.Descriptor().Fields().ByName("token")).Bytes()))
		}
		return err
	case strings.HasPrefix(rest, "/"):
		target, body, _ := strings.Cut(words.Replace(rest), " ")
		return s.callHTTP(x.ctx, x.as, verb, target, body)
	default:
		args := strings.Fields(step)
		for i := range args {
			args[i] = words.Replace(args[i])
		}
		reply := x.redis.Do(args...)
		if reply[0] == '-' {
			return errors.New(reply)
		}
		_, x.reply, _ = strings.Cut(strings.TrimSuffix(reply, "\r\n"), "\r\n")
	}
	return nil
}

// callGRPC sends one request, and returns the last response. Of a stream without an end, it reads only the first.
func (s *scene) callGRPC(ctx context.Context, as tenant, name, text string) (*dynamicpb.Message, error) {
	method := grpcMethods()[name]
	if method == nil {
		s.t.Fatalf("no service has the method %s", name)
	}
	request, response := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
	s.must(prototext.Unmarshal([]byte(text), request))
	conn := s.toRouter
	if service := method.Parent().Name(); service == "PD" || service == "Placement" || service == "Access" {
		conn = s.toDriver
	}
	if as != rootTenant {
		ctx = metadata.AppendToOutgoingContext(ctx, plainkeys.NamespaceHeader, string(as))
	}
	fullName := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, fullName)
	s.must(err)
	s.must(stream.SendMsg(request))
	if !method.IsStreamingClient() {
		s.must(stream.CloseSend())
	}
	if method.IsStreamingClient() || strings.Contains(name, "/Watch") {
		return response, stream.RecvMsg(response)
	}
	for {
		next := dynamicpb.NewMessage(method.Output())
		if err := stream.RecvMsg(next); errors.Is(err, io.EOF) {
			return response, nil
		} else if err != nil {
			return response, err
		}
		proto.Merge(response, next)
	}
}

var grpcMethods = sync.OnceValue(func() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := 0; i < file.Services().Len() && strings.HasPrefix(string(file.Package()), "miruvor."); i++ {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				all[fmt.Sprintf("%s/%s", service.Name(), service.Methods().Get(j).Name())] = service.Methods().Get(j)
			}
		}
	}
	return all
})

func (s *scene) callHTTP(ctx context.Context, as tenant, method, target, body string) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.router.layout.httpAddr+target, strings.NewReader(body))
	s.must(err)
	request.Header.Set("X-Miruvor-Console", "1")
	if as != rootTenant {
		request.Header.Set("Authorization", "Bearer "+s.tokens[as])
	}
	response, err := s.http.Do(request)
	s.must(err)
	context.AfterFunc(ctx, func() { response.Body.Close() })
	var answer []byte
	if strings.HasSuffix(request.URL.Path, "/watch") {
		answer, _, err = bufio.NewReader(response.Body).ReadLine()
	} else {
		answer, err = io.ReadAll(response.Body)
	}
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", response.Status, answer)
	}
	return err
}

// checkEveryCallIsIn walks the router's Redis commands, the methods of all gRPC services, and the HTTP routes.
func (s *scene) checkEveryCallIsIn(calls []call) {
	var steps []string
	for _, c := range calls {
		steps = append(steps, strings.TrimPrefix(c.steps[len(c.steps)-1], "!"))
	}
	for _, exempt := range unmeasured {
		for _, name := range splitCases(exempt.of) {
			steps = append(steps, strings.TrimSpace(name))
		}
	}
	commands := regexp.MustCompile(`[a-z]\S*`).FindAllString(s.redis.Do("command", "list"), -1)
	var served []string
	for _, name := range commands {
		if !strings.HasSuffix(name, "|help") {
			served = append(served, strings.ToUpper(strings.ReplaceAll(name, "|", " ")))
		}
	}
	served = slices.Concat(served, slices.Collect(maps.Keys(grpcMethods())), s.httpRoutes("rest", ""), s.httpRoutes("console", "/console/api/"), s.etcdCalls())
	for _, name := range served {
		// A wildcard of a route stands for one segment.
		form := regexp.MustCompile(`(?i)^` + regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.TrimSuffix(name, "{$}"), `[^/ ]+`) + `([ ?]|$)`)
		if !slices.ContainsFunc(steps, form.MatchString) {
			s.t.Errorf("%s has no row: add one to %s", name, growthTable)
		}
	}
}

// httpRoutes reads the tables of routes in the source of a package, because the server lists only the public ones.
func (s *scene) httpRoutes(pkg, prefix string) (routes []string) {
	files, err := filepath.Glob("../../../../router/internal/api/" + pkg + "/*.go")
	s.must(err)
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, err := os.ReadFile(file)
		s.must(err)
		for _, route := range regexp.MustCompile(`(?m)^\s*\{"([A-Z]+)", "?([^",]+)"?, `).FindAllStringSubmatch(string(source), -1) {
			routes = append(routes, route[1]+" "+prefix+strings.Replace(route[2], "watchPath", "/v1/watch", 1))
		}
	}
	if len(routes) == 0 {
		s.t.Errorf("found no routes in the package %s", pkg)
	}
	return routes
}
