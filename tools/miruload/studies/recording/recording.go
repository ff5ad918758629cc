// Package recording measures what it costs to record a shard's changes so that clients can watch them. The result is
// the extra cost per put.
//
// One cluster cannot switch recording on and off quickly, because recording continues for a while after the last
// watch ends (--feed-retain). So four clusters run side by side, and the load moves from one to the next:
//
//   - a cluster that does not record
//   - a second such cluster, to show how much results differ by chance
//   - a cluster that records, but has no watch
//   - a cluster with a watch on keys that are never written
//
// A cluster's CPU time also counts while the cluster has no load. That covers background work, such as compactions
// and the deletion of old changes.
package recording

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Study declares the command `miruload recording`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "recording",
		Short: "Measure what a put costs more while shards record changes for watches",
		Long: `Starts four equal clusters, which take short turns under puts. Two record their
changes, one of them for a watch. Shows the CPU per put of stores and router,
and the difference of the two clusters that do not record as the noise.`,
		Flags: func(f *runner.Flags) {
			runner.Numbers(f, &s.ValueBytes, "value-sizes", []int{4096, 1024, 100},
				"size of the values in `bytes`; repeat it to measure several, in that order").AtMost(command.MaxValue)
			runner.Numbers(f, &s.Callers, "callers", []int{64, 256}, "numbers of concurrent clients").AtMost(maxCallers)
			runner.Number(f, &s.Keys, "keys", 20_000, "keys that are written")
			runner.Number(f, &s.Window, "turn", 200*time.Millisecond, "time of load on one cluster in one round")
			runner.Number(f, &s.Rounds, "rounds", 48, "rounds for each size and number of callers")
		},
		Run: s.run,
	}
}

type study struct {
	*runner.Runner
	ValueBytes, Callers []int
	Keys                int
}

const maxCallers = 1 << 16

// These constants are the indexes of the benchmark's four clusters. The clusters differ in whether the shards keep a
// history of changes, which watches need.
//   - "plain" keeps no history.
//   - "recording" keeps a history, but has no open watch.
//   - "watched" keeps a history, and has an open watch.
//   - "control" is set up like "plain", so any difference between the two is noise.
//
// "roles" is the number of clusters.
const (
	plain = iota
	recording
	watched
	control
	roles
)

// orders lists the sequences in which the benchmark measures its four clusters. One measurement can affect the next,
// so the sequence changes with each repetition. For any two clusters A and B, exactly one sequence has B directly
// after A.
var orders = [][roles]int{{0, 1, 3, 2}, {1, 2, 0, 3}, {2, 3, 1, 0}, {3, 0, 2, 1}}

// cost maps each kind of server to its CPU time per put, in microseconds. The key result.Total has the sum over all
// servers.
type cost map[string]float64

// cell holds the measurements for one combination of value size and number of concurrent clients.
type cell struct {
	valueBytes, callers int
	rounds              [][roles]cost
}

// run starts the clusters, and measures each combination of value size and number of concurrent clients. The first
// repetition of each combination is a warm-up.
func (s *study) run(ctx context.Context) (*result.Study, error) {
	var sides [roles]*side
	for role := range sides {
		each, err := startSide(ctx, s.Runner)
		if err != nil {
			return nil, err
		}
		defer each.stop()
		sides[role] = each
	}
	if err := sides[watched].watch(); err != nil {
		return nil, err
	}
	recorder := unwatched{cluster: sides[recording].cluster, binDir: s.BinDir}
	var cells []cell
	for _, size := range s.ValueBytes {
		for _, callers := range s.Callers {
			s.Say("%d B, %d callers", size, callers)
			one := cell{valueBytes: size, callers: callers}
			for n := range 1 + s.Rounds {
				if time.Since(recorder.renewed) > renewEvery {
					if err := recorder.renew(ctx); err != nil {
						return nil, err
					}
				}
				costs, err := s.runRound(ctx, sides, one, orders[n%len(orders)])
				if err != nil {
					return nil, err
				}
				one.rounds = append(one.rounds, costs)
			}
			one.rounds = one.rounds[1:]
			cells = append(cells, one)
		}
	}
	if err := errors.Join(sides[watched].checkWatch(ctx), recorder.renew(ctx)); err != nil {
		return nil, err
	}
	return s.report(cells), nil
}

func (s *study) runRound(ctx context.Context, sides [roles]*side, one cell, order [roles]int) (costs [roles]cost, err error) {
	var before [roles][]usage.Sample
	for role, each := range sides {
		if before[role], err = usage.Take(each.cluster.Processes); err != nil {
			return costs, err
		}
	}
	var runs [roles]result.Run
	for _, role := range order {
		if runs[role].Operations, err = sides[role].load(ctx, one, s.Keys, s.Window); err != nil {
			return costs, err
		}
	}
	for role, each := range sides {
		after, err := usage.Take(each.cluster.Processes)
		spent, differs := usage.Between(before[role], after)
		if err := errors.Join(err, differs); err != nil {
			return costs, err
		}
		runs[role].Charge(spent)
		costs[role] = runs[role].CPUPerOp
	}
	return costs, nil
}

const (
	// feedRetain is how long the stores keep the history of changes for watches (--feed-retain). The benchmark uses
	// the minimum, so that its results include the cost of deleting old history.
	feedRetain = "1m"
	// watchedPrefix is the key prefix for the benchmark's watches. It has no hash tag, so a watch on it involves
	// every shard.
	watchedPrefix = "watched/"
	watchTimeout  = 30 * time.Second
)

// side is one of the four clusters that the study compares, together with its client.
type side struct {
	cluster *cluster.Cluster
	kv      target.Watcher

	// The benchmark may keep a watch open on this cluster. The context "watching" ends when that watch ends.
	watching context.Context
	endWatch context.CancelCauseFunc
	seen     chan struct{} // gets a signal when the watch has begun, and when an event arrives
	running  sync.WaitGroup
}

func startSide(ctx context.Context, r *runner.Runner) (*side, error) {
	running, err := r.StartMiruvor(ctx, "--store-flag=--feed-retain="+feedRetain)
	if err != nil {
		return nil, err
	}
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: running.Endpoints("miruvor")})
	if err != nil {
		return nil, err
	}
	s := &side{cluster: running, kv: kv.(target.Watcher), seen: make(chan struct{}, 1)}
	s.watching, s.endWatch = context.WithCancelCause(ctx)
	return s, nil
}

func (s *side) stop() {
	s.endWatch(nil)
	s.running.Wait()
	_ = s.kv.Close()
}

// watch opens a watch that lasts until side.stop is called. The shards must record their changes for it, which is the
// cost that the study measures.
func (s *side) watch() error {
	signal := func() {
		select {
		case s.seen <- struct{}{}:
		default:
		}
	}
	s.running.Go(func() {
		s.endWatch(s.kv.Watch(s.watching, []byte(watchedPrefix), true, signal, func([]byte) { signal() }))
	})
	return s.awaitWatch()
}

// checkWatch checks that the watch has not fallen behind. It writes a watched key and waits for the event, which
// arrives only after the earlier changes have been processed.
func (s *side) checkWatch(ctx context.Context) error {
	if err := s.kv.Put(ctx, []byte(watchedPrefix+"end"), nil); err != nil {
		return err
	}
	return s.awaitWatch()
}

func (s *side) awaitWatch() error {
	select {
	case <-s.seen:
		return nil
	case <-s.watching.Done():
		return fmt.Errorf("the watch has ended: %w", context.Cause(s.watching))
	case <-time.After(watchTimeout):
		return fmt.Errorf("the watch has been silent for %v", watchTimeout)
	}
}

// The method "load" writes random keys for the given duration, as fast as the cluster answers. It returns the number
// of puts.
func (s *side) load(ctx context.Context, one cell, keys int, turn time.Duration) (int64, error) {
	values := make([][]byte, one.callers)
	for i := range values {
		values[i] = make([]byte, one.valueBytes)
	}
	l := runner.Load{Callers: one.callers, Call: func(ctx context.Context, caller int) error {
		workload.Filler(values[caller], rand.Uint64())
		return s.kv.Put(ctx, fmt.Appendf(nil, "key/%012d", rand.N(keys)), values[caller])
	}}
	sample, err := l.Run(ctx, turn)
	return int64(sample.Calls), err
}

// renewEvery is how often a watch is opened briefly, so that the shards go on recording their changes. It must be
// well below feedRetain, the time after which a shard without watches stops recording.
const renewEvery = 25 * time.Second

// The type "unwatched" makes the shards keep a history of changes although no watch is open. This lets the benchmark
// measure the cost of that history without the cost of delivering events.
//
// Shards keep their history for a while after a watch ends, so a short watch from time to time is enough. Each such
// watch uses a temporary router, because a router that stayed up would keep fetching the changes.
type unwatched struct {
	cluster *cluster.Cluster
	binDir  string
	renewed time.Time
	// token is the position at which the previous watch ended. The next watch resumes from there, to check that the
	// shards have recorded all changes in between.
	token []byte
}

// After a watch ends, shards keep recording their changes for the time in --feed-retain. The method "renew" restarts
// that period by opening a short watch. It fails if the recording has had a gap since the previous call.
func (u *unwatched) renew(ctx context.Context) error {
	u.renewed = time.Now()
	return u.cluster.WithRouter(ctx, u.binDir, func(r cluster.Router) error {
		conn, err := dial.GRPC(r.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		kv := kvpb.NewKVClient(conn)
		if _, err := u.awaitToken(ctx, kv, u.token); err != nil {
			return fmt.Errorf("the shards have not recorded all changes; give a shorter --turn: %w", err)
		}
		u.token, err = u.awaitToken(ctx, kv, nil)
		return err
	})
}

// awaitToken opens a watch just long enough to get a resume token, which marks the watch's position. On a busy
// machine, a shard may briefly lack a leader. So awaitToken retries after temporary errors, as the client libraries
// do.
func (u *unwatched) awaitToken(ctx context.Context, kv kvpb.KVClient, resume []byte) (token []byte, err error) {
	gaveUp := u.cluster.Await(ctx, watchTimeout, func(ctx context.Context) error {
		token, err = firstToken(ctx, kv, resume)
		if d := kvpb.DetailOf(err); d != nil && kvpb.RowOf(d.Reason).Retry != kvpb.NoRetry {
			return err
		}
		return nil
	})
	return token, cmp.Or(gaveUp, err)
}

// firstToken opens a watch, reads its first message, and closes it. It returns that message's resume token, with
// which a later watch can continue from the same position.
func firstToken(ctx context.Context, kv kvpb.KVClient, resume []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := kv.Watch(ctx, &kvpb.WatchRequest{Prefix: []byte(watchedPrefix), ResumeToken: resume})
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	return first.GetResumeToken(), err
}

// The report has one table of CPU times for each entry of "parts". The field "kind" selects the processes for that
// table.
var parts = []struct{ title, kind string }{{"All servers", result.Total}, {"Stores", "kvnode"}, {"Router", "router"}}

func (s *study) report(cells []cell) *result.Study {
	all := &result.Study{Title: "CPU per put while shards record their changes", Intro: []string{
		fmt.Sprintf("Four equal clusters take turns of %v under puts of %s random keys, for %s in each row. The shards of two record every change. "+
			"One of these has a watch on other keys, so its router also fetches the changes. The control does not record, so its ratio shows the noise.",
			s.Window, report.Count(float64(s.Keys)), plural.Of(s.Rounds, "round")),
		"Ratios are to the first cluster, which does not record: the median of the rounds, with the lowest and the highest. " +
			"The stores keep changes for " + feedRetain + ", so rows that are measured before that time has passed include no trimming.",
	}}
	for _, part := range parts {
		table := result.Table{
			Title:  part.title,
			Header: []string{"value", "callers", "not recording", "recording", "ratio", "ratio with a watch", "ratio of the control"},
		}
		for _, one := range cells {
			table.Rows = append(table.Rows, []string{
				report.Bytes(int64(one.valueBytes)), strconv.Itoa(one.callers),
				one.mean(plain, part.kind), one.mean(recording, part.kind), one.ratio(recording, part.kind), one.ratio(watched, part.kind), one.ratio(control, part.kind),
			})
		}
		all.Tables = append(all.Tables, table)
	}
	return all
}

// The method "mean" returns the average CPU time per put, formatted for the report. A median would hide the cost of
// compactions, because few measurements include one.
func (c cell) mean(role int, kind string) string {
	sum := 0.0
	for _, round := range c.rounds {
		sum += round[role][kind]
	}
	return runner.FormatCPU(sum / float64(len(c.rounds)))
}

func (c cell) ratio(role int, kind string) string {
	var ratios []float64
	for _, round := range c.rounds {
		if base := round[plain][kind]; base > 0 {
			ratios = append(ratios, round[role][kind]/base)
		}
	}
	s := result.SpreadOf(ratios)
	return fmt.Sprintf("%.3f (%.2f to %.2f)", s.Median, s.Min, s.Max)
}
