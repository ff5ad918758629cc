// Package fairness measures what one heavy user does to the small commands of another.
package fairness

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Config describes a run.
type Config struct {
	BinDir          string // of miructl and the daemons
	PlaygroundFlags []string
	Only            string // a part of the names of the cases to run
	Elements        int    // of the long list
	Clients         int    // of a heavy user with many
	Duration        time.Duration
	Out             io.Writer // for progress messages
}

// aimMicros is the p99 that each small command should stay below.
const aimMicros = 100_000

// Run starts a cluster, measures each case on it, and stops it.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if c.Elements < 1 || c.Clients < 1 || c.Duration <= 0 {
		return nil, fmt.Errorf("--elements is %d, --clients %d and --duration %v: give positive values", c.Elements, c.Clients, c.Duration)
	}
	began := time.Now()
	running, err := cluster.Miruvor(ctx, c.BinDir, c.PlaygroundFlags...)
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	if err := addUsers(ctx, running); err != nil {
		return nil, fmt.Errorf("add the users: %w", err)
	}
	addr := running.Endpoints("miruvor-redis")[0]
	if err := fill(ctx, addr, c.Elements); err != nil {
		return nil, fmt.Errorf("fill the lists: %w", err)
	}
	table := result.Table{Title: "Small commands", Header: []string{"heavy user", "served", "refused", "failed small"}, Numbers: 1}
	for _, command := range smallCommands {
		table.Header = append(table.Header, command.name+" p99")
	}
	table.Header = append(table.Header, "slowest", "aim")
	for _, h := range heavyUsers(c.Clients) {
		if strings.Contains(h.name, c.Only) {
			fmt.Fprintln(c.Out, h.name)
			heavy, small := measure(ctx, addr, h, c.Duration)
			table.Rows = append(table.Rows, row(c.Out, h.name, heavy, small))
		}
	}
	s := &result.Study{Title: "Fairness", Tables: []result.Table{table}, Intro: []string{fmt.Sprintf(
		"For %v a case, one user starts each small command %d times a second on random keys, whether or not earlier ones have ended. "+
			"The long list has %s elements, the large one 7 MB. The quota is 20 requests and 100 KiB a second. "+
			"The aim is that no small command fails, and each has a p99 below 100 ms.", c.Duration, smallPerSecond, report.Count(float64(c.Elements)))}}
	s.Stamp(began)
	return s, ctx.Err()
}

// row also prints one error of each tally.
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

// The users. The two with a quota are apart, so that neither inherits a debt.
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

// connect returns a client that never retries. Its first login, which is slow, has been tried.
func connect(ctx context.Context, addr, user string) *redis.Client {
	client := redis.NewClient(&redis.Options{
		Addr: addr, Username: user, Password: password, PoolSize: 2000, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	client.Ping(ctx) // the calls will show a failure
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
