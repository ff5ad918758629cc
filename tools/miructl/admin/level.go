package admin

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
)

// LacksLevel reports whether the cluster is below a feature level. It asks the placement driver until it has seen that
// level, since a level never falls. With an error, the result is that of the last answer, or false if there was none.
func (c *Cluster) LacksLevel(ctx context.Context, needed level.Level) (lacks bool, err error) {
	if level.Level(c.level.Load()) >= needed {
		return false, nil
	}
	err = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return c.Explain(err)
		}
		// ShardsBehind is no reason to refuse, because it includes the shards that have not reported yet.
		c.level.Store(uint64(level.Of(status.GetLevel().GetLevel())))
		return nil
	})
	seen := level.Level(c.level.Load())
	return seen != 0 && seen < needed, err
}

// LevelCheck adapts [Cluster.LacksLevel] for writes that must not depend on the placement driver, or on the right to
// view the cluster. It waits only briefly for an answer. Without one, the shards still refuse what they cannot hold.
func (c *Cluster) LevelCheck(warn func(string)) func(context.Context, level.Level) (lacks bool) {
	return func(ctx context.Context, needed level.Level) bool {
		ctx, cancel := context.WithTimeout(ctx, c.FindTimeout())
		defer cancel()
		lacks, err := c.LacksLevel(ctx, needed)
		if err != nil && !pdclient.Refused(err) {
			warn(fmt.Sprintf("the data needs feature level %d, and the cluster's cannot be checked: %v", needed, err))
		}
		return lacks
	}
}
