// Package fairness measures how much one user's heavy load slows the small commands of another user.
package fairness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload fairness`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "fairness",
		Short: "Measure one user's small commands beside a heavy user",
		Long: `Starts three stores with a router and users. One user sends small commands at a
fixed rate. Another searches a long list, reads a large one from many clients, or
runs endless scripts, with and without a quota.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Match, "only", "", "run only the cases whose name contains this `text`")
			runner.Number(f, &s.Elements, "elements", 1_000_000, "length of the long list")
			runner.Number(f, &s.Clients, "clients", 300, "connections of the heavy user, in the cases with many")
			runner.Number(f, &s.Window, "duration", 6*time.Second, "time of each case")
			f.StringArrayVar(&s.PlaygroundFlags, "playground-flag", nil, "further `flag` for the playground, such as --shards=64; repeatable")
		},
		Run: s.run,
	}
}

type study struct {
	*runner.Runner
	PlaygroundFlags   []string
	Match             string
	Elements, Clients int
}

// aimMicros is the target for the p99 latency of cheap commands such as GET, in microseconds. It must hold even while
// another user overloads the cluster.
const aimMicros = 100_000

// run measures how much one user's expensive commands delay another user's cheap commands. It tries each expensive
// workload whose name contains s.Match, all on the same cluster.
func (s *study) run(ctx context.Context) (*result.Study, error) {
	running, err := s.StartMiruvor(ctx, s.PlaygroundFlags...)
	if err != nil {
		return nil, err
	}
	if err := addUsers(ctx, running); err != nil {
		return nil, fmt.Errorf("add the users: %w", err)
	}
	addr := running.Endpoints("miruvor-redis")[0]
	if err := fill(ctx, addr, s.Elements); err != nil {
		return nil, fmt.Errorf("fill the lists: %w", err)
	}
	table := result.Table{Title: "Small commands", Header: []string{"heavy user", "served", "refused", "failed small"}, Numbers: 1}
	for _, command := range smallCommands {
		table.Header = append(table.Header, command.name+" p99")
	}
	table.Header = append(table.Header, "slowest", "aim")
	for _, h := range heavyUsers(s.Clients) {
		if strings.Contains(h.name, s.Match) {
			s.Say("%s", h.name)
			heavy, small := measure(ctx, addr, h, s.Window)
			table.Rows = append(table.Rows, row(s.Out, h.name, heavy, small))
		}
	}
	return &result.Study{Title: "Fairness", Tables: []result.Table{table}, Intro: []string{fmt.Sprintf(
		"For %v a case, one user starts each small command %d times a second on random keys, whether or not earlier ones have ended. "+
			"The long list has %s elements, the large one 7 MB. The quota is 20 requests and 100 KiB a second. "+
			"The aim is that no small command fails, and each has a p99 below 100 ms.", s.Window, smallPerSecond, report.Count(float64(s.Elements)))}}, ctx.Err()
}

// row returns the table row that shows how one user's expensive commands have affected another user's cheap ones. It
// also prints the last error of each command.
func row(out io.Writer, name string, heavy *tally, small []*tally) []string {
	if heavy.lastErr != nil {
		fmt.Fprintln(out, "  heavy:", heavy.lastErr)
	}
	var p99s []string
	failed, slowest, worstP99 := 0, int64(0), int64(0)
	for _, t := range small {
		if t.lastErr != nil {
			fmt.Fprintln(out, "  small:", t.lastErr)
		}
		slices.Sort(t.micros)
		p99 := t.micros[len(t.micros)*99/100]
		p99s = append(p99s, report.Micros(p99))
		failed += t.failed
		worstP99 = max(worstP99, p99)
		slowest = max(slowest, slices.Max(t.micros))
	}
	aim := "met"
	if failed > 0 || worstP99 >= aimMicros {
		aim = "missed"
	}
	counts := []string{name, fmt.Sprint(len(heavy.micros) - heavy.failed), fmt.Sprint(heavy.failed), fmt.Sprint(failed)}
	return slices.Concat(counts, p99s, []string{report.Micros(slowest), aim})
}

// These are the names of the benchmark's users. limitedSearcher and limitedScripter have quotas. Each of these two
// users takes part in only one measurement, so that it starts with an unspent quota.
const (
	admin           = "admin"
	light           = "light"
	unlimited       = "heavy"
	limitedSearcher = "searcher"
	limitedScripter = "scripter"

	password = "of a throwaway cluster"
)

func addUsers(ctx context.Context, running *cluster.Cluster) error {
	secret, err := access.HashPassword(password, access.Iterations)
	if err != nil {
		return err
	}
	user := func(name string, grant *pdpb.Grant, quota *pdpb.Quota) *pdpb.User {
		return &pdpb.User{Name: name, Passwords: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{grant}, Quota: quota}
	}
	heavyKeys := &pdpb.Grant{Prefix: []byte("heavy/"), Read: true, Write: true}
	quota := &pdpb.Quota{RequestsPerSecond: 20, BytesPerSecond: 100 << 10}
	pd, err := running.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	_, err = pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) error {
		p.Enabled = true
		p.Users = []*pdpb.User{
			user(admin, &pdpb.Grant{Admin: true}, nil),
			user(unlimited, heavyKeys, nil),
			user(light, &pdpb.Grant{Prefix: []byte("light/"), Read: true, Write: true}, nil),
			user(limitedScripter, heavyKeys, quota),
			user(limitedSearcher, heavyKeys, quota),
		}
		return nil
	})
	return err
}

// connect returns a client that never retries. It logs in before the measurement begins, because a user's first login
// is slow.
func connect(ctx context.Context, addr, user string) *redis.Client {
	options := runner.RedisOptions(addr, 2000)
	options.Username, options.Password = user, password
	client := redis.NewClient(options)
	client.Ping(ctx) // an error is ignored here, because the measured calls will show it
	return client
}

func fill(ctx context.Context, addr string, elements int) error {
	client := connect(ctx, addr, admin)
	defer client.Close()
	push := func(key, element string, n, atOnce int) (err error) {
		for ; n > 0 && err == nil; n -= atOnce {
			err = client.RPush(ctx, key, slices.Repeat([]any{element}, min(n, atOnce))...).Err()
		}
		return err
	}
	if err := push(longList, "job:1234", elements, 10_000); err != nil {
		return err
	}
	return push(largeList, strings.Repeat("x", 1000), 7000, 500)
}

const (
	longList  = "heavy/long"
	largeList = "heavy/large"

	smallPerSecond = 100
	// refusalPause is how long a client waits after a failed command. It applies to the clients that send commands as
	// fast as they can.
	refusalPause = 100 * time.Millisecond
)

// command is a function that returns the name and the arguments of a Redis command.
type command func() []any

func key(prefix string) string { return fmt.Sprint(prefix, rand.N(1000)) }

var smallCommands = []struct {
	name string
	command
}{
	{"GET", func() []any { return []any{"GET", key("light/s")} }},
	{"SET", func() []any { return []any{"SET", key("light/s"), "v"} }},
	{"HSET", func() []any { return []any{"HSET", key("light/h"), "f", "v"} }},
	{"MSET", func() []any { return []any{"MSET", key("light/m"), "v", key("light/m"), "v"} }},
	{"EVAL", func() []any { return []any{"EVAL", "return redis.call('INCR', KEYS[1])", 1, key("light/n")} }},
}

// heavyUser describes a user who repeats an expensive command. If perSecond is set, the command is sent at that rate.
// If "clients" is set, that many clients each send it again as soon as they get a reply.
type heavyUser struct {
	name, user string
	command
	perSecond, clients int
}

func heavyUsers(clients int) []heavyUser {
	search := func() []any { return []any{"LREM", longList, 0, "absent"} }
	searchInScript := func() []any {
		return []any{"EVAL", "redis.call('RPUSH', KEYS[1], 'last') return redis.call('LREM', KEYS[1], 0, 'last')", 1, longList}
	}
	read := func() []any { return []any{"LRANGE", largeList, 0, -1} }
	spin := func() []any { return []any{"EVAL", "while true do end", 1, key("heavy/k")} }
	return []heavyUser{
		{name: "none", user: unlimited},
		{name: "LREM, 10 a second, quota", user: limitedSearcher, command: search, perSecond: 10},
		{name: "LREM, 10 a second", user: unlimited, command: search, perSecond: 10},
		{name: fmt.Sprintf("LREM, %d clients", clients), user: unlimited, command: search, clients: clients},
		{name: "LREM in a script, 10 a second", user: unlimited, command: searchInScript, perSecond: 10},
		{name: fmt.Sprintf("LRANGE, %d clients", clients), user: unlimited, command: read, clients: clients},
		{name: "endless scripts, 8 a second, quota", user: limitedScripter, command: spin, perSecond: 8},
		{name: "endless scripts, 8 a second", user: unlimited, command: spin, perSecond: 8},
	}
}

// measure sends expensive commands as the user h, while another user sends cheap commands such as GET. When all calls
// have ended, it returns the latencies and errors of both users. The second result has one element for each entry of
// smallCommands.
func measure(ctx context.Context, addr string, h heavyUser, duration time.Duration) (heavy *tally, small []*tally) {
	heavyClient, lightClient := connect(ctx, addr, h.user), connect(ctx, addr, light)
	defer heavyClient.Close()
	defer lightClient.Close()
	var calls sync.WaitGroup
	end := time.Now().Add(duration)
	heavy = &tally{client: heavyClient, command: h.command}
	if h.perSecond > 0 {
		calls.Go(func() { heavy.atRate(ctx, h.perSecond, end) })
	}
	for range h.clients {
		calls.Go(func() { heavy.inLoop(ctx, end) })
	}
	for _, c := range smallCommands {
		t := &tally{client: lightClient, command: c.command}
		small = append(small, t)
		calls.Go(func() { t.atRate(ctx, smallPerSecond, end) })
	}
	calls.Wait()
	return heavy, small
}

// A tally holds the latencies and errors of one Redis command that the benchmark sends repeatedly. It also holds the
// client that sends the command.
type tally struct {
	client *redis.Client
	command

	mu      sync.Mutex
	micros  []int64 // the latency of each call
	failed  int
	lastErr error
}

// atRate sends the command at a constant rate until the time "end". It always makes at least one call. Latency counts
// from a call's scheduled time, so it includes any delay in sending the call.
func (t *tally) atRate(ctx context.Context, perSecond int, end time.Time) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for due := time.Now(); ; {
		at := due
		calls.Go(func() { t.call(ctx, at) })
		due = due.Add(time.Second / time.Duration(perSecond))
		if due.After(end) || runner.Sleep(ctx, time.Until(due)) != nil {
			return
		}
	}
}

func (t *tally) inLoop(ctx context.Context, end time.Time) {
	for time.Now().Before(end) {
		if !t.call(ctx, time.Now()) && runner.Sleep(ctx, refusalPause) != nil {
			return
		}
	}
}

func (t *tally) call(ctx context.Context, due time.Time) (served bool) {
	err := t.client.Do(ctx, t.command()...).Err()
	took := time.Since(due)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.micros = append(t.micros, took.Microseconds())
	if err == nil || errors.Is(err, redis.Nil) {
		return true
	}
	t.failed++
	t.lastErr = err
	return false
}
