package transactions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// fillers is the number of puts in flight while the keys are written before a measurement.
const fillers = 512

// system is Miruvor or etcd, with its client.
type system struct {
	*cluster.Cluster
	kv target.Ranger
}

// systems returns Miruvor and a new etcd, which is nil if --etcd is empty.
func (s *study) systems(ctx context.Context) (ours, theirs *system, _ error) {
	kv, err := s.ConnectGo(ctx, s.ours)
	if err != nil {
		return nil, nil, err
	}
	ours = &system{s.ours, kv.(target.Ranger)}
	if s.Etcd == "" {
		return ours, nil, nil
	}
	etcd, kv, err := s.startEtcd(ctx)
	if err != nil {
		return nil, nil, err
	}
	return ours, &system{etcd, kv.(target.Ranger)}, nil
}

// A comparedLoad is a row of a table. Its CPU time is divided by that of the two other loads, which may be nil.
type comparedLoad struct{ load, plain, etcd *runner.Load }

// measureRows measures the rows, apart from those without a load, and adds them to the table.
func (s *study) measureRows(ctx context.Context, table result.Table, plain string, rows ...comparedLoad) (result.Table, error) {
	rows = slices.DeleteFunc(rows, func(r comparedLoad) bool { return r.load == nil })
	var loads []*runner.Load
	for _, r := range rows {
		loads = append(loads, r.load)
	}
	if err := s.Compare(ctx, loads...); err != nil {
		return table, err
	}
	for _, r := range rows {
		l := r.load
		runner.AddRow(&table, runner.Text("work", l.Name), l.Cell(runner.Rate), l.Cell(runner.P99), l.Cell(runner.CPU),
			l.Ratio("CPU / "+plain, runner.CPU, r.plain), l.Ratio("CPU / etcd", runner.CPU, r.etcd))
	}
	return table, nil
}

// ranges measures a commit that compares a range in one shard, beside one that compares only its keys and beside etcd.
func (s *study) ranges(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Commits that compare a range", Numbers: 1,
		Intro: fmt.Sprintf("%d callers of a Go client, without conflicts. Each has a prefix of %d keys in one shard, and replaces one value of %d bytes "+
			"if they are unchanged. etcd compares the revisions of the prefix, which overlooks deletions.", s.Callers, target.KeysPerRange, len(value)),
	}
	ours, theirs, err := s.systems(ctx)
	if err != nil {
		return table, err
	}
	var etcd, etcdListing *runner.Load
	if theirs != nil {
		etcd = theirs.commitLoad("etcd: commit with the range", s.Callers, commitKind{})
		etcdListing = theirs.commitLoad("etcd: scan, and commit with the range", s.Callers, commitKind{listsFirst: true})
	}
	plain := ours.commitLoad("commit without the range", s.Callers, commitKind{withoutRange: true})
	return s.measureRows(ctx, table, "without the range",
		comparedLoad{plain, nil, etcd},
		comparedLoad{ours.commitLoad("commit with the range", s.Callers, commitKind{}), plain, etcd},
		comparedLoad{load: etcd},
		comparedLoad{ours.commitLoad("scan, and commit with the range", s.Callers, commitKind{listsFirst: true}), nil, etcdListing},
		comparedLoad{load: etcdListing})
}

type commitKind struct{ withoutRange, listsFirst bool }

func (on *system) commitLoad(name string, callers int, kind commitKind) *runner.Load {
	listings, id := make([]target.Listing, callers), rand.Uint32()
	list := func(ctx context.Context, caller int) (err error) {
		listings[caller], err = on.kv.List(ctx, listings[caller].Prefix)
		listings[caller].WithoutRange = kind.withoutRange
		return err
	}
	l := &runner.Load{Name: name, Cluster: on.Cluster, Callers: callers}
	l.Prepare = func(ctx context.Context) error {
		if len(l.Samples) > 0 {
			return nil
		}
		var group errgroup.Group
		for caller := range callers {
			group.Go(func() error {
				prefix := fmt.Sprintf("{%08x/%d}/", id, caller)
				listings[caller].Prefix = []byte(prefix)
				if err := on.fill(ctx, prefix, target.KeysPerRange); err != nil {
					return err
				}
				return list(ctx, caller)
			})
		}
		return group.Wait()
	}
	l.Call = func(ctx context.Context, caller int) error {
		if kind.listsFirst {
			if err := list(ctx, caller); err != nil {
				return err
			}
		}
		applied, err := on.kv.PutIfUnchanged(ctx, listings[caller], rand.N(target.KeysPerRange), []byte(value))
		if err == nil && !applied {
			return fmt.Errorf("safety violation: %s has changed, although it has only one writer", listings[caller].Prefix)
		}
		return err
	}
	return l
}

// snapshots measures the scan of one state and that of a snapshot, beside a loose scan and beside etcd's pages at one revision.
func (s *study) snapshots(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Scans of a snapshot", Numbers: 1,
		Intro: fmt.Sprintf("One caller of a Go client reads %s keys with values of %d bytes, and takes and releases each snapshot. "+
			"etcd's client reads pages of %s keys at one revision. The rate and the CPU time are per key, and the latency is per scan.",
			report.Count(float64(s.ScanKeys)), len(value), report.Count(target.EtcdPage)),
	}
	ours, theirs, err := s.systems(ctx)
	if err != nil {
		return table, err
	}
	const tagged, spread = "{scan}/", "spread/"
	var etcd *runner.Load
	if theirs != nil {
		if err := theirs.fill(ctx, tagged, s.ScanKeys); err != nil {
			return table, err
		}
		etcd = theirs.scanLoad("etcd: pages at one revision", tagged, s.ScanKeys, theirs.kv.ScanSnapshot)
	}
	scan := func(ctx context.Context, prefix []byte) (int, error) {
		l, err := ours.kv.List(ctx, prefix)
		return len(l.Records), err
	}
	var rows []comparedLoad
	for _, keys := range []struct{ where, prefix string }{{"one shard", tagged}, {"all shards", spread}} {
		if err := ours.fill(ctx, keys.prefix, s.ScanKeys); err != nil {
			return table, err
		}
		loose := ours.scanLoad("loose scan of "+keys.where, keys.prefix, s.ScanKeys, scan)
		snapshot := ours.scanLoad("snapshot of "+keys.where, keys.prefix, s.ScanKeys, ours.kv.ScanSnapshot)
		within, err := s.Connect(ctx, "miruvor", target.Options{Endpoints: ours.Endpoints("miruvor"), Prefix: keys.prefix})
		if err != nil {
			return table, err
		}
		oneState := ours.scanLoad("scan of one state of "+keys.where, keys.prefix, s.ScanKeys,
			func(ctx context.Context, prefix []byte) (int, error) { return within.Scan(ctx, prefix, 0) })
		rows = append(rows, comparedLoad{loose, nil, etcd}, comparedLoad{oneState, loose, etcd}, comparedLoad{snapshot, loose, etcd})
	}
	return s.measureRows(ctx, table, "loose scan", append(rows, comparedLoad{load: etcd})...)
}

func (on *system) scanLoad(name, prefix string, keys int, scan func(context.Context, []byte) (int, error)) *runner.Load {
	return &runner.Load{Name: name, Cluster: on.Cluster, Callers: 1, Pipelined: keys, Call: func(ctx context.Context, _ int) error {
		found, err := scan(ctx, []byte(prefix))
		if err == nil && found != keys {
			return fmt.Errorf("safety violation: the scan found %d of %d keys", found, keys)
		}
		return err
	}}
}

// fill writes n numbered keys under a prefix.
func (on *system) fill(ctx context.Context, prefix string, n int) error {
	var group errgroup.Group
	group.SetLimit(fillers)
	for _, key := range numbered(prefix, n) {
		group.Go(func() error { return on.kv.Put(ctx, []byte(key), []byte(value)) })
	}
	return group.Wait()
}
