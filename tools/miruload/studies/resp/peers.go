package resp

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/access"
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

// peers compares each work with the peers that are installed.
func (c Config) peers(ctx context.Context) (result.Table, error) {
	table := result.Table{Title: "Beside Kvrocks and Valkey", Numbers: 1, Header: []string{"work", "per second", "p99", "CPU"}}
	notes := []string{"A peer has two replicas, and answers before they have a write. The namespace has one shard. HSET, LPUSH and ZADD write one collection each."}
	var theirs []*server
	for _, p := range []peer{
		{"Kvrocks", c.Kvrocks, "kvrocks", "its default settings", cluster.Kvrocks},
		{"Valkey", c.Valkey, "valkey-server", "appendfsync everysec", startValkey},
	} {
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
	table.Rows, err = c.besidePeers(ctx, theirs)
	return table, err
}

func startValkey(ctx context.Context, program string) (*cluster.Cluster, error) {
	return cluster.Redis(ctx, program, "everysec")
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
	ours, err := c.startMiruvor(ctx, "Miruvor", cluster.Layout{})
	if err != nil {
		return nil, err
	}
	defer ours.stop()
	namespaced, err := c.inNamespace(ctx, ours)
	if err != nil {
		return nil, err
	}
	defer namespaced.stop()
	leased, err := c.startMiruvor(ctx, "with leases", withLeases)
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
		own := []*runner.Load{c.load(r.work, ours)}
		own[0].Name = r.work.name
		if r.variant != nil {
			own = append(own, c.load(r.work, r.variant))
		}
		var peers []*runner.Load
		for _, s := range theirs {
			peers = append(peers, c.load(r.work, s))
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
	}
	return rows, nil
}
