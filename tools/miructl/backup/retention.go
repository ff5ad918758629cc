package backup

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"time"
)

// The retention says how far back a restore can go. It belongs to the location (B17), whose top directory has it in
// the name of a file, in ms:
//
//	keep-604800000-k3j2m5qa.retention
//
// The longest one counts if there are several. A change writes its file first, and then removes only the files that
// it had seen before. So neither a crash nor a concurrent change can undo a longer retention.
var retentionFile = regexp.MustCompile(`^keep-(\d{1,13})-[a-z2-7]+\.retention$`)

// maxRetention keeps the number in a file's name from overflowing a time.Duration.
const maxRetention = 200 * 365 * 24 * time.Hour

// Retention is the retention of a location, as it was when it was read.
type Retention struct {
	// Keep is zero if the location records no retention.
	Keep time.Duration

	at    Location
	files []string
}

// ReadRetention returns the retention of a location.
func ReadRetention(ctx context.Context, at Location) (Retention, error) {
	r := Retention{at: at}
	files, err := at.List(ctx, retentionFile.MatchString)
	for name := range files {
		ms := min(int64(numberIn(retentionFile, name)), maxRetention.Milliseconds())
		r.Keep, r.files = max(r.Keep, time.Duration(ms)*time.Millisecond), append(r.files, name)
	}
	return r, err
}

// Replace records another retention, which may be shorter.
func (r Retention) Replace(ctx context.Context, keep time.Duration) error {
	if err := r.add(ctx, keep); err != nil {
		return err
	}
	return r.remove(ctx)
}

func (r Retention) add(ctx context.Context, keep time.Duration) error {
	name := fmt.Sprintf("keep-%d-%s.retention", max(1, keep.Milliseconds()), randomLetters())
	return r.at.WriteFile(ctx, name, []byte("This file says how far back a restore can go. Change it with miructl backup retention.\n"))
}

func (r Retention) remove(ctx context.Context) error {
	for _, name := range r.files {
		if err := r.at.Remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// extendRetention makes the retention of a location at least as long as requested, and returns it. A request of zero
// asks for nothing. The result is zero if the location has a history whose retention is unknown.
func extendRetention(ctx context.Context, at Location, requested time.Duration) (time.Duration, error) {
	r, err := ReadRetention(ctx, at)
	keep := r.Keep
	if err == nil && keep == 0 {
		keep, err = inferRetention(ctx, at, cmp.Or(requested, DefaultKeep))
	}
	if err != nil || keep == 0 {
		return 0, err
	}
	if keep = max(keep, requested); keep == r.Keep {
		return keep, nil
	}
	if err := r.add(ctx, keep); err != nil {
		return 0, err
	}
	_ = r.remove(ctx) // A shorter retention that stays behind has no effect.
	return keep, nil
}

// inferRetention returns the retention for a location that records none. Releases up to 1.0.0-rc.1 prune by a flag of
// the process. What such a process has left reaches back at least as far as its flag. If it has never pruned, the flag
// may have had any value, and the result is zero.
func inferRetention(ctx context.Context, at Location, atLeast time.Duration) (time.Duration, error) {
	chains, err := ReadChains(ctx, at, nil)
	if len(chains) == 0 {
		return atLeast, err
	}
	first, last := chains[0].First, chains[len(chains)-1].Last
	if first.Number == 1 {
		return 0, nil
	}
	held := last.Time.Sub(first.Time)
	bases, err := agesOf(ctx, chains)
	if len(bases) > 0 {
		held = max(held, bases[0].age)
	}
	return max(atLeast, held.Truncate(time.Minute)+time.Minute), err
}

// SpanText prints a duration as the flags accept it, in days if it is a whole number of them.
func SpanText(d time.Duration) string {
	const day = 24 * time.Hour
	if d == 0 || d%day != 0 {
		return d.String()
	}
	return fmt.Sprintf("%dd", d/day)
}
