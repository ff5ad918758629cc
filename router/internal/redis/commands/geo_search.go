package commands

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// geoMatch is a member within the area of a search.
type geoMatch struct {
	scoredMember
	meters float64 // the member's distance from the center of the search
}

func (s geoSyntax) plan(p *Planner, args [][]byte) Reply {
	q := s.parse(args)
	if q.store != nil {
		return p.compose([][]byte{q.key}, q.store, q.storeMatches)
	}
	p.compose([][]byte{q.key}, nil, q.listMatches)
	return onEncoded(q.reply)
}

func (q *geoQuery) storeMatches(k *composer) (collection.Value, error) {
	matches, err := q.search(k)
	if err != nil {
		return nullValue, err
	}
	members := make([]scoredMember, len(matches))
	for i, m := range matches {
		members[i] = m.scoredMember
		if q.storeDist {
			members[i].score = m.meters / q.unitMeters
		}
	}
	return k.storeScored(q.store[0], collection.ZRangeStore, members)
}

// listMatches returns a flat array with the member, the score and the distance of each match.
func (q *geoQuery) listMatches(k *composer) (collection.Value, error) {
	matches, err := q.search(k)
	if err == nil {
		err = k.hold(3 * len(matches) * decodedValueBytes)
	}
	if err != nil {
		return nullValue, err
	}
	items := make([]collection.Value, 0, 3*len(matches))
	for _, m := range matches {
		items = append(items, bulkValue(m.member), doubleValue(m.score), doubleValue(m.meters/q.unitMeters))
	}
	return listValue(collection.KindArray, items...), nil
}

// reply writes the matches of a search to the client. r comes from listMatches, and holds a member, a score and a
// distance for each match. The WITH options decide what is written besides the member.
func (q *geoQuery) reply(w *wire.Writer, r collection.Reply) {
	list, items := r.Next()
	w.Array(list.Len / 3)
	for range list.Len / 3 {
		var member, score, distance collection.Value
		member, items = items.Next()
		score, items = items.Next()
		distance, items = items.Next()
		if details := q.details(); details > 0 {
			w.Array(1 + details)
		}
		w.Bulk(member.Bytes)
		if q.withDist {
			writeDistance(w, distance.Float)
		}
		if q.withHash {
			w.Int(int64(score.Float))
		}
		if q.withCoord {
			writePosition(w, positionOf(score.Float))
		}
	}
}

// search returns the matches in the order of the reply. It reads the members in pages. With COUNT it keeps only the
// best matches so far, so even a search over very many members takes little memory.
func (q *geoQuery) search(k *composer) (matches []geoMatch, err error) {
	area, exists, err := q.locate(k)
	if err != nil || !exists {
		return nil, err
	}
	held := k.job.Held()
	for _, cell := range area.cells() {
		for offset, more := 0, true; more; offset += geoPageMembers {
			var page []geoMatch
			if page, more, err = q.readPage(k, area, cell, offset); err != nil {
				return nil, err
			}
			matches = append(matches, page...)
			uncharged := page
			if q.count > 0 && !q.takesAny && int64(len(matches)/2) > q.count {
				matches = q.best(matches)
				uncharged = matches
				k.job.ReleaseTo(held)
			}
			if err := k.hold(bytesOfMatches(uncharged)); err != nil {
				return nil, err
			}
			if q.takesAny && int64(len(matches)) >= q.count {
				return q.best(matches[:q.count]), nil
			}
		}
	}
	return q.best(matches), nil
}

// locate returns the area of the search. If the center is given as a member, locate looks up the member's position.
// It reports errors in the same order as Redis.
func (q *geoQuery) locate(k *composer) (area geoArea, exists bool, err error) {
	size, err := k.run(q.key, collection.Op{Code: collection.ZCard})
	if err != nil {
		return area, false, err
	}
	area, exists = q.area, size.Int > 0
	errText := q.badOptions
	if exists {
		for _, member := range q.members {
			score, err := k.run(q.key, collection.Op{Code: collection.ZScore, Args: [][]byte{member}})
			if err != nil {
				return area, false, err
			}
			if score.IsNull() {
				return area, false, commandError("ERR could not decode requested zset member")
			}
			area.center = positionOf(score.Float)
		}
		errText = cmp.Or(q.badRadius, errText)
	}
	if errText != "" {
		return area, false, commandError(errText)
	}
	return area, exists, nil
}

// readPage reads up to geoPageMembers members from one grid cell of the world map, and returns those that lie in the
// search area. The caller must charge the job for the memory of the returned matches.
func (q *geoQuery) readPage(k *composer, area geoArea, cell gridCell, offset int) (matches []geoMatch, more bool, err error) {
	defer k.job.ReleaseTo(k.job.Held())
	from, to := cell.scores()
	pairs, err := k.run(q.key, collection.Op{
		Code: collection.ZRange, Flags: collection.ZByScore | collection.ZMaxOpen | collection.ZWithScores,
		Ints: []int64{collection.FromFloat(from), collection.FromFloat(to), int64(offset), geoPageMembers},
	})
	members := scoredMembersOf(pairs)
	for _, m := range members {
		if meters, inside := area.measure(positionOf(m.score)); inside {
			// Copy the member's name. Otherwise it would point into the op's reply, and keep that whole reply in
			// memory.
			m.member = bytes.Clone(m.member)
			matches = append(matches, geoMatch{m, meters})
		}
	}
	return matches, len(members) == geoPageMembers, err
}

// best sorts the matches by distance if the query asks for an order. With COUNT it keeps only the first q.count
// matches.
func (q *geoQuery) best(matches []geoMatch) []geoMatch {
	if q.order != 0 {
		slices.SortStableFunc(matches, func(a, b geoMatch) int { return q.order * cmp.Compare(a.meters, b.meters) })
	}
	if q.count > 0 && int64(len(matches)) > q.count {
		return slices.Delete(matches, int(q.count), len(matches))
	}
	return matches
}

func bytesOfMatches(matches []geoMatch) (size int) {
	for _, m := range matches {
		size += scoredMemberBytes + len(m.member)
	}
	return size
}
