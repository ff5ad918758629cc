package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A full backup reserves its location with a claim: a file with a random name (B37). The other files have the same
// names in every backup, so only the holder of the claim may write or remove them. A script or a person can remove the
// claim and start another backup. So the holder looks for its claim before each step that could harm that backup, and
// for all its files before and after it writes the manifest (B38).
//
// This needs no conditional write, which some S3 servers ignore. The claim is left in place, so that a backup needs no
// right to delete.
var claimFile = regexp.MustCompile(`^miruvor-[a-z2-7]+\.claim$`)

// errDisturbed says that a backup has not found its files as it has written them.
var errDisturbed = errors.New("something has removed or replaced files of this backup while it ran")

// claim makes this backup the only writer of its location. It writes its claim, and goes on only if a listing then
// shows no other backup of either kind. A backup process takes the same steps, so of two writers the one that lists
// later sees the other's claim, and at most one goes on.
func (c *creation) claim(ctx context.Context) error {
	name := "miruvor-" + strings.ToLower(rand.Text()) + claimSuffix
	// This first check avoids leaving a claim in a location that already holds a backup.
	if err := c.mustBeAlone(ctx, name); err != nil {
		return err
	}
	if err := c.writeFile(ctx, name, []byte("This file keeps other backups out of this location.\n")); err != nil {
		return err
	}
	if err := c.mustBeAlone(ctx, name); err != nil {
		return err
	}
	c.claimed = name
	return nil
}

// mustBeAlone fails if the location holds any file of a backup, apart from the given claim.
func (c *creation) mustBeAlone(ctx context.Context, claim string) error {
	others, err := c.to.List(ctx, func(name string) bool { return name != claim && (ownFile.MatchString(name) || isEpochEntry(name)) })
	if err != nil || len(others) == 0 {
		return err
	}
	names := slices.Sorted(maps.Keys(others))
	switch {
	case slices.ContainsFunc(names, isEpochEntry):
		return fmt.Errorf("%s holds a continuous backup: choose another location", c.to)
	case slices.Contains(names, manifestName):
		return fmt.Errorf("%s holds a backup already: choose another location", c.to)
	}
	return fmt.Errorf("%s holds %s of a backup that is running or was cut off: choose another location, or remove the files of that backup once it has stopped",
		c.to, names[0])
}

// createPart begins a data file. That of a full backup gets its name only while the backup has its claim.
func (c *creation) createPart(ctx context.Context, name string) (Writer, error) {
	file, err := c.to.Create(name)
	if c.claimed == "" {
		return file, err
	}
	if errors.Is(err, fs.ErrExist) { // While the claim is there, the file is that of an earlier attempt.
		if err := c.mustHaveClaim(ctx); err != nil {
			return nil, err
		}
		if err := c.to.Remove(ctx, name); err != nil {
			return nil, err
		}
		file, err = c.to.Create(name)
	}
	return claimedWriter{file, c}, err
}

// claimedWriter looks for the claim on the goroutine of the upload, so that the scan does not wait for it.
type claimedWriter struct {
	Writer
	of *creation
}

func (w claimedWriter) Commit(ctx context.Context) error {
	if err := w.of.mustHaveClaim(ctx); err != nil {
		w.Abandon()
		return err
	}
	return w.Writer.Commit(ctx)
}

// mustHaveClaim may run concurrently with the other methods.
func (c *creation) mustHaveClaim(ctx context.Context) error {
	sizes, err := c.to.Sizes(ctx, c.claimed)
	if err == nil && len(sizes) == 0 {
		return disturbed(c.to, c.claimed, "is missing")
	}
	return err
}

// mustBeWhole fails unless the location has the claim and the given files with their sizes. A reader would take any
// further attachment for damage, so there must be none.
func (c *creation) mustBeWhole(ctx context.Context, files []File) error {
	sizes, err := c.to.List(ctx, ownFile.MatchString)
	if err != nil {
		return err
	}
	if _, found := sizes[c.claimed]; !found {
		return disturbed(c.to, c.claimed, "is missing")
	}
	for name := range sizes {
		if (attachmentFile.MatchString(name) || name == manifestName) && !slices.Contains(c.written, name) {
			return disturbed(c.to, name, "is of another backup")
		}
	}
	return mustBeStored(c.to, files, sizes)
}

// mustBeStored compares files that were just written with a listing.
func mustBeStored(at Location, files []File, sizes map[string]int64) error {
	for _, f := range files {
		switch size, found := sizes[f.Name]; {
		case !found:
			return disturbed(at, f.Name, "is missing")
		case size != f.Stored:
			return disturbed(at, f.Name, fmt.Sprintf("has the size %d instead of %d", size, f.Stored))
		}
	}
	return nil
}

func disturbed(at Location, name, how string) error {
	return fmt.Errorf("%w: %s %s; keep other backups, scripts and lifecycle rules out of its location", errDisturbed, pathOf(at, name), how)
}

// cleanUp removes the files of a failed backup, unless another backup has taken the location and so owns their names.
// The claim stays if a request may still change a file, because that would damage the next backup there.
func (c *creation) cleanUp(ctx context.Context) error {
	c.abandonPart()
	if c.claimed == "" {
		return c.removeFiles(ctx, 0)
	}
	listing, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	claims, err := c.to.Sizes(listing, c.claimed)
	if err == nil && len(claims) == 0 {
		claims, err = c.to.List(listing, claimFile.MatchString)
	}
	if err != nil {
		return fmt.Errorf("files of this backup may remain in %s: %w", c.to, err)
	}
	if _, own := claims[c.claimed]; !own && len(claims) > 0 {
		return fmt.Errorf("another backup has taken %s, so no file was removed: check that one with miructl backup ls --verify", c.to)
	}
	if err := c.removeFiles(c.unknown.watch(ctx), 1); err != nil {
		return err
	}
	if c.unknown.seen.Load() && len(claims) > 0 {
		return fmt.Errorf("%s stays, because %w: choose another location, or remove that file in an hour", pathOf(c.to, c.claimed), errUnknownOutcome)
	}
	return c.removeFiles(ctx, 0)
}
