package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// diskFills fills a store's disk in two steps. After the first step, `cluster health` must warn about the store's
// data directory. After the second, the store must exit with "disk is full", before any write to the disk fails.
func diskFills(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, c.stores)
	said := "filled the disk of " + victim.name + " step by step"
	if err := victim.disk.Fill(100 << 20); err != nil {
		return said, err
	}
	if err := c.expectIssueAbout(ctx, victim.dataDir); err != nil {
		return said, err
	}
	sleepRandom(r, 100, 400)
	how, err := fillUntilExit(ctx, victim, 1<<20)
	if err == nil && !strings.Contains(how, "disk is full") {
		err = Found{"the store does not say that its disk is full: " + how}
	}
	return said, err
}

// diskFull fills a store's disk in one step, so that its writes suddenly fail. The store may exit with any error, but
// must start again with all its data once space is free.
func diskFull(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, c.stores)
	_, err := fillUntilExit(ctx, victim, 0)
	return "filled the disk of " + victim.name + " at once", err
}

// fillUntilExit fills a store's disk until only the given number of bytes is free, and waits for the store to exit.
// It then frees the disk, restarts the store, and returns how the store had exited.
func fillUntilExit(ctx context.Context, store *process, freeBytes int64) (how string, err error) {
	if err := store.disk.Fill(freeBytes); err != nil {
		return "", err
	}
	err = launch.Await(ctx, mendTakes, func(context.Context) error {
		if how = store.ended(); how == "" {
			return Found{store.name + " keeps running on a full disk"}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	return how, errors.Join(store.disk.MakeRoom(), store.start())
}
