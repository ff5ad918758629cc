package backup

import "context"

// Kinds says which kinds of backups a location holds. Writers refuse a location of the other kind (B37), but releases
// up to 1.0.0-rc.3 could put a single backup beside a continuous one.
type Kinds struct {
	// Single says that the location has the manifest of a single backup.
	Single bool
	// Continuous says that it has an epoch of `miructl backup follow`, which may have no delta yet.
	Continuous bool
}

// KindsAt lists a location, and returns the kinds of backups that it holds.
func KindsAt(ctx context.Context, at Location) (Kinds, error) {
	entries, err := at.List(ctx, func(name string) bool { return name == manifestName || isEpochEntry(name) })
	_, single := entries[manifestName]
	delete(entries, manifestName)
	return Kinds{Single: single, Continuous: len(entries) > 0}, err
}
