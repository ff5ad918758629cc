package etcd

import (
	"context"
	"log/slog"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Monitor logs a warning if an external etcd may fill up, which would make it read-only. It checks at once, and then
// periodically until ctx ends. It does not free space by compacting, because other applications may share that etcd
// and need its old revisions.
func Monitor(ctx context.Context, client *clientv3.Client, log *slog.Logger) {
	for ctx.Err() == nil {
		for _, endpoint := range client.Endpoints() {
			if risk := Inspect(ctx, client, endpoint, longHistory); risk != "" {
				log.Warn(risk, "endpoint", endpoint)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(inspectEvery):
		}
	}
}

// Inspect checks whether a member of an external etcd risks filling up and becoming read-only. It returns a warning
// with the cause and the remedy, or "". An unreachable member gives no warning, because the driver's /readyz already
// reports an unreachable etcd.
func Inspect(ctx context.Context, client *clientv3.Client, endpoint string, maxRevisions int64) string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	status, err := client.Status(ctx, endpoint)
	if err != nil {
		return ""
	}
	quota := status.DbSizeQuota
	if quota == 0 {
		quota = defaultQuotaBytes
	}
	if quota > 0 && status.DbSize > quota/5*4 { // a negative quota means no limit
		return "the external etcd has used over 80% of its quota, at which it becomes read-only: run etcdctl compact, defrag and alarm disarm"
	}
	// If a read at revision 1 succeeds, this etcd has never been compacted.
	if _, err := client.Get(ctx, "/", clientv3.WithRev(1)); err == nil && status.Header.Revision > maxRevisions {
		return "the external etcd has never been compacted and becomes read-only when it is full: start it with --auto-compaction-retention=1h"
	}
	return ""
}
