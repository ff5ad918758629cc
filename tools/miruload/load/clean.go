package load

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	// cleanPatience is how long Clean goes on while every attempt fails. It outlasts the minute for which a rate
	// quota can refuse calls after a large batch.
	cleanPatience = 75 * time.Second
	cleanPause    = 250 * time.Millisecond
)

// Cleaned counts the keys that [Clean] has found.
type Cleaned struct {
	Deleted int
	// Foreign keys stay, because no load generates their names.
	Foreign int
}

// Clean deletes the keys that loads have written under a prefix from [NewPrefix], and refuses any other prefix. If
// writes can take effect until the time "settled", it looks for keys again after that time. It reports its progress
// after each page of keys.
func Clean(ctx context.Context, kv target.Cleaner, prefix string, settled time.Time, progress func(deleted int)) (done Cleaned, err error) {
	if prefix, err = ParsePrefix(prefix); err != nil {
		return done, err
	}
	again := settled.After(time.Now())
	if done, err = sweep(ctx, kv, prefix, 0, progress); err != nil || !again {
		return done, err
	}
	if rest := time.Until(settled); !wait(ctx, time.NewTimer(rest), rest) {
		return done, ctx.Err()
	}
	return sweep(ctx, kv, prefix, done.Deleted, progress)
}

// sweep goes through the prefix once. Its count of deleted keys begins at the given number.
func sweep(ctx context.Context, kv target.Cleaner, prefix string, deleted int, progress func(deleted int)) (Cleaned, error) {
	done := Cleaned{Deleted: deleted}
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	cursor, advanced := "", time.Now()
	for {
		page, next, err := cleanPage(ctx, kv, prefix, cursor)
		if page.Deleted > 0 {
			done.Deleted += page.Deleted
			advanced = time.Now()
			progress(done.Deleted)
		}
		if err != nil {
			if kv.Explain(err).Denied || time.Since(advanced) > cleanPatience || !wait(ctx, timer, cleanPause) {
				return done, err
			}
			// Start over, because a cursor of the Redis protocol ends with its router.
			cursor, done.Foreign = "", 0
			continue
		}
		done.Foreign += page.Foreign
		if next == "" {
			return done, nil
		}
		cursor = next
	}
}

func cleanPage(ctx context.Context, kv target.Cleaner, prefix, cursor string) (page Cleaned, next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, routerTimeout)
	defer cancel()
	found, next, err := kv.Keys(ctx, prefix, cursor)
	if err != nil {
		return page, "", err
	}
	own := slices.DeleteFunc(found, func(key string) bool {
		name, ok := strings.CutPrefix(key, prefix)
		return !ok || !loadKey.MatchString(name)
	})
	if len(own) > 0 {
		page.Deleted, err = kv.Delete(ctx, own)
	}
	page.Foreign = len(found) - len(own)
	return page, next, err
}
