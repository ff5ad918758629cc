package job

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// newLevelCheck asks the placement driver until it has seen the needed level, since a level never falls. Without an
// answer it goes by the last one. If there was none, it lets the writes go on, which must not depend on the driver.
func newLevelCheck(cluster *admin.Cluster, warn func(string)) backup.LevelCheck {
	var reached level.Level
	return func(ctx context.Context, needed level.Level) bool {
		if reached >= needed {
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
		defer cancel()
		err := cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
			status, err := pd.ClusterStatus(ctx)
			if err != nil {
				return err
			}
			// ShardsBehind is no reason to refuse, because it includes the shards that have not reported yet.
			reached = level.Of(status.GetLevel().GetLevel())
			return nil
		})
		if err != nil {
			warn(fmt.Sprintf("the backup needs feature level %d, and the cluster's cannot be checked: %v", needed, err))
		}
		return reached != 0 && reached < needed
	}
}
