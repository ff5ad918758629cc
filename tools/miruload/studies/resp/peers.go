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

// peer is another store that speaks Redis's protocol.
type peer struct {
	name, program string
	condaPackage  string
	settings      string
	start         func(ctx context.Context, program string) (*cluster.Cluster, error)
}

// peers compares each work with the peers that are installed. No server syncs before it answers.
func (c Config) peers(ctx context.Context) (result.Table, error) {
	return c.peerTable(ctx, "Beside Kvrocks and Valkey",
		"Miruvor has wal.sync=interval. The namespace has one shard. HSET, LPUSH and ZADD write one collection each.",
		[]peer{c.kvrocks("its default settings", false), c.valkey("everysec")}, c.besidePeers)
}

// syncedPeers compares writes while every server syncs each of them.
func (c Config) syncedPeers(ctx context.Context) (result.Table, error) {
	return c.peerTable(ctx, "Beside Kvrocks and Valkey, all syncing each write", "Miruvor has wal.sync=always.",
		[]peer{c.kvrocks("rocksdb.write_options.sync yes", true), c.valkey("always")}, c.besideSyncedPeers)
}

func (c Config) kvrocks(settings string, syncs bool) peer {
	return peer{"Kvrocks", c.Kvrocks, "kvrocks", settings, func(ctx context.Context, program string) (*cluster.Cluster, error) {
		return cluster.Kvrocks(ctx, program, syncs)
	}}
}

func (c Config) valkey(fsync string) peer {
	return peer{"Valkey", c.Valkey, "valkey-server", "appendfsync " + fsync, func(ctx context.Context, program string) (*cluster.Cluster, error) {
		return cluster.Redis(ctx, program, fsync)
	}}
}

// peerTable runs the peers that are installed while measure makes the rows.
func (c Config) peerTable(ctx context.Context, title, note string, peers []peer, measure func(context.Context, []*server) ([][]string, error)) (result.Table, error) {
	table := result.Table{Title: title, Numbers: 1, Header: []string{"work", "per second", "p99", "CPU"}}
	notes := []string{note, "A peer has two replicas, and answers before they have a write."}
	var theirs []*server
	for _, p := range peers {
		if _, err := exec.LookPath(p.program); err != nil {
			notes = append(notes, fmt.Sprintf("%s is skipped, because %q was not found: install %s from conda-forge, or give --%s.",
				p.name, p.program, p.condaPackage, strings.ToLower(p.name)))
			c.Say("%s", notes[len(notes)-1])
			continue
		}
		s, err := c.startPeer(ctx, p)
		if err != nil {
			return table, err
		}
		defer s.stop()
		theirs = append(theirs, s)
		notes = append(notes, fmt.Sprintf("%s has %s.", s.name, p.settings))
		table.Header = append(table.Header, s.name+": per second", "its CPU", "CPU / "+p.name)
	}
	table.Intro = strings.Join(notes, " ")
	var err error
	table.Rows, err = measure(ctx, theirs)
	return table, err
}

var versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)

// startPeer puts the version into the server's name.
func (c Config) startPeer(ctx context.Context, p peer) (*server, error) {
	text, err := exec.CommandContext(ctx, p.program, "--version").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s --version: %w: %s", p.program, err, text)
	}
	version := versionNumber.Find(text)
	if version == nil {
		version = []byte("of unknown version")
	}
	running, err := c.Own(p.start(ctx, p.program))
	if err != nil {
		return nil, err
	}
	return c.connect(ctx, fmt.Sprintf("%s %s", p.name, version), running, access.Credentials{})
}

func (c Config) besidePeers(ctx context.Context, theirs []*server) (rows [][]string, _ error) {
	ours, err := c.startMiruvor(ctx, "Miruvor", withInterval)
	if err != nil {
		return nil, err
	}
	defer ours.stop()
	namespaced, err := c.inNamespace(ctx, ours)
	if err != nil {
		return nil, err
	}
	defer namespaced.stop()
	leased, err := c.startMiruvor(ctx, "with leases", cluster.Layout{WALSync: withInterval.WALSync, PDFlags: withLeases.PDFlags})
	if err != nil {
		return nil, err
	}
	defer leased.stop()

	for _, r := range []struct {
		work    work
		variant *server // of Miruvor, for a further row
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
		// These write most, and their compactions would count for a later row.
		{hset, nil},
		{lpush, nil},
		{zadd, nil},
		{mset, namespaced},
	} {
		more, err := c.compareWithPeers(ctx, r.work, ours, r.variant, theirs)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func (c Config) besideSyncedPeers(ctx context.Context, theirs []*server) (rows [][]string, _ error) {
	ours, err := c.startMiruvor(ctx, "Miruvor", withAlways)
	if err != nil {
		return nil, err
	}
	defer ours.stop()
	for _, w := range []work{set, setPipelined, alone(set)} {
		more, err := c.compareWithPeers(ctx, w, ours, nil, theirs)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// compareWithPeers returns a row for ours, and one for the variant unless that is nil.
func (c Config) compareWithPeers(ctx context.Context, w work, ours, variant *server, theirs []*server) (rows [][]string, _ error) {
	own := []*runner.Load{c.load(w, ours)}
	own[0].Name = w.name
	if variant != nil {
		own = append(own, c.load(w, variant))
	}
	var peers []*runner.Load
	for _, s := range theirs {
		peers = append(peers, c.load(w, s))
	}
	if err := c.Compare(ctx, c.Rounds, c.Window, slices.Concat(own, peers)...); err != nil {
		return nil, err
	}
	for _, l := range own {
		row := append([]string{l.Name}, l.Cells()...)
		for _, p := range peers {
			row = append(row, p.Cells()[0], p.CPUCell(), l.Ratio(p, runner.Sample.CPUMicros))
		}
		rows = append(rows, row)
	}
	return rows, nil
}
