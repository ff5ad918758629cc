package kvnode

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/ident"
)

// openEngineWhenRoom opens the engine. If the disk is too full, it retries until there is room. A new store fails at
// once instead, because a full disk at the first start suggests a wrong --data-dir.
func (n *Node) openEngineWhenRoom(ctx context.Context) error {
	files, _ := os.ReadDir(filepath.Join(n.config.DataDir, "db")) // opening the engine reports any error
	for attempt := 0; ; attempt++ {
		err := n.openEngine()
		if !errors.Is(err, diskspace.ErrFull) || len(files) == 0 || n.engine != nil {
			n.setPhase("starting")
			return err
		}
		if attempt == 0 {
			n.config.Log.Error("waiting for room on the disk", "cause", err)
		}
		n.setPhase("waiting for room: " + err.Error())
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(roomRetryInterval):
		}
	}
}

// preflight fails if the cluster is too old, or the directory for the Raft log is unsuitable. It runs before a new store
// registers, so that the cluster keeps no record of a store that cannot start.
func (n *Node) preflight(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, preflightTimeout)
	defer cancel()
	status, err := n.pd.ClusterStatus(ctx)
	if err != nil {
		return nil // Both are checked again later, by the heartbeats and by openSegments.
	}
	if err := checkStatusLevel(status); err != nil {
		return err
	}
	places := logPlaces{config: &n.config, cluster: ident.ClusterID(status.Cluster), mayHaveMoved: status.Durability != nil}
	return places.check(cmp.Or(status.Durability.GetAssigned(), status.GetSettings().GetDurability()).LogOnDisk())
}

// warnOfUnreadLabels logs each --label that has no effect on placement.
func (n *Node) warnOfUnreadLabels(ctx context.Context) {
	if len(n.config.Labels) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, preflightTimeout)
	defer cancel()
	// Fetch the setting placement.labels, which lists the labels that affect where replicas go. Ignore an error: it
	// only suppresses the warnings below, and "miructl cluster health" also reports unused labels.
	config, _ := n.pd.Placement().GetConfig(ctx)
	for _, s := range config.GetSettings() {
		if s.Name != "placement.labels" {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(n.config.Labels)) {
			if !slices.Contains(strings.Split(s.Value, ","), name) {
				n.config.Log.Warn("no rule reads this --label: correct it, or add it to placement.labels", "label", name, s.Name, s.Value)
			}
		}
	}
}
