package resp

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// peer is a Redis-compatible server, such as Kvrocks or Valkey, with which Miruvor is compared.
type peer struct {
	name, program string
	condaPackage  string
	settings      string
	start         func(ctx context.Context, program string) (*cluster.Cluster, error)
}

// peers runs each workload on Miruvor and on the other Redis-compatible servers that are installed. All are
// configured to acknowledge writes without waiting for a disk sync.
func (s *study) peers(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Beside Kvrocks and Valkey", Numbers: 1,
		Intro: "Miruvor has wal.sync=interval. The namespace has one shard. HSET, LPUSH and ZADD write one collection each.",
	}
	theirs, err := s.startPeers(ctx, &table, s.kvrocks("its default settings", false), s.valkey("everysec"))
	if err != nil {
		return table, err
	}
	ours, err := s.startMiruvor(ctx, "Miruvor", withInterval)
	if err != nil {
		return table, err
	}
	namespaced, err := s.inNamespace(ctx, ours)
	if err != nil {
		return table, err
	}
	leased, err := s.startMiruvor(ctx, "with leases", cluster.Layout{WALSync: withInterval.WALSync, PDFlags: withLeases.PDFlags})
	if err != nil {
		return table, err
	}

	for _, r := range []struct {
		work    work
		variant *server // if set, the workload is also measured on this second setup of Miruvor
	}{
		{set, nil},
		{get, nil},
		{setPipelined, nil},
		{getPipelined, nil},
		{alone(set), nil},
		{alone(get), leased},
		{alone(mset), namespaced},
		{alone(limiter), namespaced},
		{limiter, namespaced},
		// These commands come last, because they write the most. The compactions that they cause would add to the CPU
		// time of any later measurement.
		{hset, nil},
		{lpush, nil},
		{zadd, nil},
		{mset, namespaced},
	} {
		if err := s.compareWithPeers(ctx, &table, r.work, ours, r.variant, theirs); err != nil {
			return table, err
		}
	}
	return table, nil
}

// syncedPeers compares Miruvor with Kvrocks and Valkey. All three systems are configured to sync every write to disk,
// as Miruvor does by default.
func (s *study) syncedPeers(ctx context.Context) (result.Table, error) {
	table := result.Table{Title: "Beside Kvrocks and Valkey, all syncing each write", Numbers: 1, Intro: "Miruvor has wal.sync=always."}
	theirs, err := s.startPeers(ctx, &table, s.syncedKvrocks(), s.valkey("always"))
	if err != nil {
		return table, err
	}
	ours, err := s.startMiruvor(ctx, "Miruvor", withAlways)
	if err != nil {
		return table, err
	}
	for _, w := range []work{alone(get), get, getPipelined, alone(set), set, setPipelined, alone(mset)} {
		if err := s.compareWithPeers(ctx, &table, w, ours, nil, theirs); err != nil {
			return table, err
		}
	}
	return table, nil
}

func (s *study) syncedKvrocks() peer { return s.kvrocks("rocksdb.write_options.sync yes", true) }

func (s *study) kvrocks(settings string, syncs bool) peer {
	return peer{"Kvrocks", s.Kvrocks, "kvrocks", settings, func(ctx context.Context, program string) (*cluster.Cluster, error) {
		return cluster.Kvrocks(ctx, program, syncs)
	}}
}

func (s *study) valkey(fsync string) peer {
	return peer{"Valkey", s.Valkey, "valkey-server", "appendfsync " + fsync, func(ctx context.Context, program string) (*cluster.Cluster, error) {
		return cluster.Redis(ctx, program, fsync)
	}}
}

// startPeers starts the competing systems. It skips those that are not installed. For each system, it adds a note to
// table.Intro that gives the settings, or the reason for skipping it.
func (s *study) startPeers(ctx context.Context, table *result.Table, peers ...peer) (theirs []*server, _ error) {
	notes := []string{table.Intro, "A peer has two replicas, and answers before they have a write."}
	for _, p := range peers {
		if _, err := exec.LookPath(p.program); err != nil {
			notes = append(notes, fmt.Sprintf("%s is skipped, because %q was not found: install %s from conda-forge, or give --%s.",
				p.name, p.program, p.condaPackage, strings.ToLower(p.name)))
			s.Say("%s", notes[len(notes)-1])
			continue
		}
		srv, err := s.startPeer(ctx, p)
		if err != nil {
			return nil, err
		}
		srv.product = p.name
		theirs = append(theirs, srv)
		notes = append(notes, fmt.Sprintf("%s has %s.", srv.name, p.settings))
	}
	table.Intro = strings.Join(notes, " ")
	return theirs, nil
}

var versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)

// startPeer starts a Redis-compatible server to compare Miruvor with, and connects to it. The report will show the
// server's name together with its version.
func (s *study) startPeer(ctx context.Context, p peer) (*server, error) {
	text, err := exec.CommandContext(ctx, p.program, "--version").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s --version: %w: %s", p.program, err, text)
	}
	version := versionNumber.Find(text)
	if version == nil {
		version = []byte("of unknown version")
	}
	running, err := s.Own(p.start(ctx, p.program))
	if err != nil {
		return nil, err
	}
	return s.connect(ctx, fmt.Sprintf("%s %s", p.name, version), running, access.Credentials{})
}

// compareWithPeers measures a workload, and adds a table row that compares Miruvor with the other systems. The
// optional "variant" is a differently configured Miruvor, which gets a second row.
func (s *study) compareWithPeers(ctx context.Context, table *result.Table, w work, ours, variant *server, theirs []*server) error {
	own := []*runner.Load{s.load(w, ours)}
	own[0].Name = w.name
	if variant != nil {
		own = append(own, s.load(w, variant))
	}
	var peers []*runner.Load
	for _, srv := range theirs {
		peers = append(peers, s.load(w, srv))
	}
	if err := s.Compare(ctx, slices.Concat(own, peers)...); err != nil {
		return err
	}
	for _, l := range own {
		row := []runner.Cell{runner.Text("work", l.Name), l.Cell(runner.Rate), l.Cell(runner.P50), l.Cell(runner.P99), l.Cell(runner.CPU)}
		for i, p := range peers {
			row = append(row, p.Cell(runner.Rate.As(theirs[i].name+": per second")), p.Cell(runner.CPU.As("its CPU")),
				l.Ratio("CPU / "+theirs[i].product, runner.CPU, p))
		}
		runner.AddRow(table, row...)
	}
	return nil
}
