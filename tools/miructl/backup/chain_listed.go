package backup

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A reader of a chain tries again if a manifest is listed and cannot be opened. All files of the chain share
// maxRereads, so that the wait is bounded.
const (
	maxRereads  = 8
	rereadPause = 250 * time.Millisecond
)

// errUnlisted says that a manifest is missing, and that a listing confirms it.
var errUnlisted = fmt.Errorf("%w", errMissing)

// readListed reads a manifest with the given function. One answer does not prove that the file is absent, because a
// reader that believed it would take an older state (B39). So the error is errUnlisted only if a listing agrees.
// Otherwise the file is read again, and then counts as damaged.
func (c *Chain) readListed(ctx context.Context, at Location, name string, read func() error) error {
	for attempt := 1; ; attempt++ {
		if err := read(); !errors.Is(err, errMissing) && !errors.Is(err, ErrNoBackup) {
			return err
		}
		switch listed, err := at.Sizes(ctx, name); {
		case err != nil:
			return err
		case len(listed) == 0:
			return fmt.Errorf("%s: %w", pathOf(at, name), errUnlisted)
		case attempt == 1: // The file may have appeared after the read.
		case c.rereads == maxRereads:
			return damage(at, name, "the file is listed, and cannot be read")
		default:
			c.rereads++
			sleep(ctx, rereadPause)
		}
	}
}
