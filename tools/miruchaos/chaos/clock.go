package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// skewedStore names the store binary whose clock the test can shift. It is miruvor-kvnode with the build tag
// skewclock, which adds the flag --clock-offset-file.
const skewedStore = "miruvor-kvnode-skewclock"

// skew shifts the wall clock of one store, or of all stores, forward or back. The shift may exceed a transaction's
// time limit. A leader reads its wall clock only when it is elected, so skew also transfers leaderships to make the
// shift take effect.
//
// Shifting all stores alike simulates wrong clocks on the routers.
func skew(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := c.stores
	if r.IntN(2) == 0 {
		victim, _ := oneOf(r, c.stores)
		victims = []*process{victim}
	}
	offsets := []time.Duration{400 * time.Millisecond, 2 * time.Second, 8 * time.Second, -400 * time.Millisecond, -8 * time.Second, -time.Minute}
	offset := offsets[r.IntN(len(offsets))]
	said := fmt.Sprintf("shifted the clock of %s by %v", names(victims), offset)
	if err := setClocks(victims, offset); err != nil {
		return said, err
	}
	_, err := transfer(ctx, c, r)
	sleepRandom(r, 500, 1500)
	return said, errors.Join(err, setClocks(victims, 0))
}

func setClocks(stores []*process, offset time.Duration) error {
	var errs []error
	for _, p := range stores {
		errs = append(errs, os.WriteFile(p.clockFile(), []byte(offset.String()), 0o600))
	}
	return errors.Join(errs...)
}

func (p *process) clockFile() string { return p.home + "-clock" }
