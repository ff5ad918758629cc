package job

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Retention is one run of `miructl backup retention`.
type Retention struct {
	Terminal admin.Terminal
	At       backup.Location
	// Keep is the new retention, or zero to change nothing.
	Keep time.Duration
	// Confirmed says that the user has already agreed to a shorter retention.
	Confirmed bool
}

// Run returns the retention that the location has afterwards.
func (r *Retention) Run(ctx context.Context) (time.Duration, error) {
	kinds, err := backup.KindsAt(ctx, r.At)
	if err == nil && !kinds.Continuous {
		err = fmt.Errorf("%w in %s: name the location of a miructl backup follow", backup.ErrNoBackup, r.At)
	}
	if err != nil {
		return 0, backupError(err)
	}
	present, err := backup.ReadRetention(ctx, r.At)
	switch {
	case err != nil:
		return 0, backupError(err)
	case r.Keep == 0 && present.Keep == 0:
		return 0, exit.Negative(fmt.Errorf("%s records no retention: add a duration such as 7d to set it", r.At))
	case r.Keep == 0:
		return present.Keep, nil
	case !r.Confirmed && (present.Keep == 0 || r.Keep < present.Keep):
		if err := r.Terminal.Confirm("delete what is older than " + backup.SpanText(r.Keep)); err != nil {
			return 0, err
		}
	}
	return r.Keep, backupError(present.Replace(ctx, r.Keep))
}
