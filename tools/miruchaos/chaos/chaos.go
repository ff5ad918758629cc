package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/tools/internal/history"
)

// Run lets something fail in round after round. It returns Found if the cluster
// broke a promise, and another error if it could not be put to the test.
func Run(ctx context.Context, c Config) error {
	fmt.Fprintf(c.Out, "seed %d\n", c.Seed)
	cluster, err := start(ctx, c)
	if err != nil {
		return err
	}
	defer cluster.stop()
	r := rand.New(rand.NewPCG(c.Seed, 0))
	sum := counts{}
	for n := range c.Rounds {
		next := r.IntN(len(c.Faults))
		if c.InOrder {
			next = n % len(c.Faults)
		}
		round := round{cluster: cluster, doors: c.Doors, number: n + 1, fault: faultNamed(c.Faults[next]).do}
		if err := round.run(ctx, r); err != nil {
			if ctx.Err() == nil {
				cluster.showLogs()
			}
			return fmt.Errorf("round %d, %s: %w", n+1, cmp.Or(round.said, c.Faults[next]), err)
		}
		fmt.Fprintf(c.Out, "round %d: %s; %v; whole again after %v\n", n+1, round.said, round.counts.all(), round.mended.Round(10*time.Millisecond))
		sum.add(round.counts)
	}
	for _, door := range c.Doors {
		if sum[door].Acknowledged == 0 {
			return fmt.Errorf("no write by %s was acknowledged in %s, so nothing is known of it", door, plural.Of(c.Rounds, "round"))
		}
		fmt.Fprintf(c.Out, "by %s: %v\n", door, counts{door: sum[door]}.all())
	}
	fmt.Fprintf(c.Out, "%s: %v; every history is linearizable\n", plural.Of(c.Rounds, "round"), sum.all())
	return nil
}

// counts says how calls ended, by door.
type counts map[string]history.Counts

func (c counts) add(more counts) {
	for door, n := range more {
		sum := c[door]
		c[door] = history.Counts{
			Acknowledged: sum.Acknowledged + n.Acknowledged, Unknown: sum.Unknown + n.Unknown, Refused: sum.Refused + n.Refused,
		}
	}
}

// all puts the sum over the doors into words.
func (c counts) all() string {
	var sum history.Counts
	for _, n := range c {
		sum.Acknowledged += n.Acknowledged
		sum.Unknown += n.Unknown
		sum.Refused += n.Refused
	}
	return fmt.Sprintf("%s acknowledged, %d unknown, %s refused", plural.Of(sum.Acknowledged, "write"), sum.Unknown, plural.Of(sum.Refused, "call"))
}

// round is one fault and what came of it.
type round struct {
	cluster *cluster
	doors   []string
	number  int
	fault   fault

	said   string
	counts counts
	mended time.Duration
}

// judgeTakes bounds the judging of one key.
const judgeTakes = 30 * time.Second

func (n *round) run(ctx context.Context, r *rand.Rand) error {
	crowd, err := gather(ctx, n.cluster, n.doors, n.number, r)
	if err != nil {
		return err
	}
	pass(r, 100, 400)
	n.said, err = n.fault(ctx, n.cluster, r)
	began := time.Now()
	if err == nil {
		err = crowd.readAll(ctx, n.doors) // while the others still call
	}
	crowd.disperse()
	if err == nil {
		err = crowd.readAll(ctx, n.doors)
	}
	n.counts = crowd.history.Counts()
	if findings := crowd.history.Judge(judgeTakes); len(findings) > 0 {
		return errors.Join(err, found(findings))
	}
	if keys := n.cluster.writtenOnce; err == nil && len(keys) > 0 {
		err = n.cluster.audit(ctx, auditPrefix, keys)
	}
	if err == nil {
		err = n.cluster.mended(ctx)
	}
	n.mended = time.Since(began)
	return err
}

// found puts findings into words.
func found(findings []history.Finding) error {
	var b strings.Builder
	broken := false
	for _, f := range findings {
		if f.Undecided {
			fmt.Fprintf(&b, "the history of %s was not judged within %v\n", f.Key, judgeTakes)
			continue
		}
		broken = true
		fmt.Fprintf(&b, "the history of %s is not linearizable; its last calls, as they ended:\n", f.Key)
		for _, c := range f.Calls {
			fmt.Fprintf(&b, "  caller %d %12d %20d %+v -> %+v\n", c.ClientId, c.Call, c.Return, c.Input, c.Output)
		}
	}
	if broken {
		return Found{b.String()}
	}
	return errors.New(b.String())
}
