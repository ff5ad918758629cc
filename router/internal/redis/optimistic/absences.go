package optimistic

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// This file lets WATCH notice a key that was absent, was created, and is gone again (X63). The key's leader gives each
// absence an ID, which a comparison names (fsm.Absences).

// WatchAbsent returns for each key a comparison that holds until the key is next written. The keys are probably
// absent. It checks no permissions.
func (r *Runner) WatchAbsent(keys [][]byte, o transact.Options) ([]*kvpb.Compare, error) {
	compares := make([]*kvpb.Compare, 0, len(keys))
	for window := range slices.Chunk(keys, fetchWindow) {
		responses, done := make([]*kvpb.Response, len(window)), make(chan struct{}, len(window))
		for i, key := range window {
			fetch := &kvpb.FetchRequest{Keys: [][]byte{key}, OmitValues: true, WatchAbsences: rand.Uint64() | 1}
			r.config.Start(&kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}}, o, func(response *kvpb.Response) {
				responses[i] = response
				done <- struct{}{}
			})
		}
		for range window {
			<-done
		}
		for i, response := range responses {
			if d := response.GetError(); d != nil {
				return nil, asRefusal(kvpb.Error(d))
			}
			compares = append(compares, compareOfAbsence(window[i], response.GetFetch()))
		}
	}
	return compares, nil
}

// compareOfAbsence returns a plain comparison if the key exists by now, or if its store is too old to watch it.
func compareOfAbsence(key []byte, got *kvpb.FetchResponse) *kvpb.Compare {
	compare := Unchanged(key, got.Records[0])
	if !got.Records[0].Found && len(got.Absences) > 0 {
		compare.Absence = got.Absences[0]
	}
	return compare
}

// absences maps a key to the ID of the absence on which a job of the attempt depends.
type absences map[string]uint64

// absencesLast reports whether the absences that the comparisons name may have lasted, and has the commit check that.
// A failed commit does not tell why, so a later attempt asks the leaders first.
func (tx *Tx) absencesLast(compares []*kvpb.Compare) (bool, error) {
	if tx.dry.on || !slices.ContainsFunc(compares, func(c *kvpb.Compare) bool { return c.Absence != 0 }) {
		return true, nil
	}
	own := absences{}
	var keys [][]byte
	for _, c := range compares {
		if c.Absence == 0 {
			continue
		}
		if other := tx.absences[string(c.Key)]; tx.entries[string(c.Key)].written || (other != 0 && other != c.Absence) {
			return false, nil
		}
		// The commit goes to the shards of the loaded keys, and an earlier comparison may fail before this one loads its key.
		if _, err := tx.load(c.Key); err != nil {
			return false, err
		}
		own[string(c.Key)] = c.Absence
		keys = append(keys, c.Key)
	}
	if tx.restarted {
		var now []*kvpb.Compare
		var err error
		tx.Blocked(func() { now, err = tx.runner.WatchAbsent(keys, tx.options()) })
		if err != nil || slices.ContainsFunc(now, func(c *kvpb.Compare) bool { return c.Absence != own[string(c.Key)] }) {
			return false, err
		}
	}
	maps.Copy(own, tx.absences)
	tx.absences = own
	return true, nil
}

// addTo makes a commit compare the absences.
func (a absences) addTo(c *commit) {
	if len(a) == 0 {
		return
	}
	c.txn.Compare = slices.DeleteFunc(c.txn.Compare, func(compare *kvpb.Compare) bool { return a[string(compare.Key)] != 0 })
	compares := make([]*kvpb.Compare, 0, len(a)+len(c.txn.Compare))
	for key, id := range a {
		compares = append(compares, &kvpb.Compare{Key: []byte(key), Condition: conditionOf(nil), Absence: id})
	}
	c.txn.Compare = append(compares, c.txn.Compare...)
}

// expiredAtOnce is the expiry of the put that commits a key which a job has created and deleted. The put removes the
// key as a delete would, but also ends its absence.
var expiredAtOnce = expiryAt(1)
